/* job_headers.c - parses --header, writes headers as JSON, and recognizes parts. */
#include "insic/net/job_headers.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "base/version.h"
#include "insic/text/print.h"

static int job_headers_add(json_t *headers, const char *flag)
{
    const size_t len = strcspn(flag, "=");
    if (len == 0 || flag[len] == '\0') {
        print_error("Error", "--header must be NAME=VALUE, not '%s'", flag);
        return E_USAGE;
    }
    char *name = strndup(flag, len);
    CHECK(name);
    const char *value = flag + len + 1,
               *earlier = json_string_value(json_object_get(headers, name));
    const bool differs = earlier && strcmp(earlier, value) != 0;
    if (differs)
        print_error("Error", "--header gives '%s' two different values", name);
    else
        CHECK(json_object_set_new(headers, name, json_string(value)) == 0);
    free(name);
    return differs ? E_USAGE : 0;
}

int job_headers_take(const struct arguments *arguments, struct call *call, json_t **out)
{
    json_t *flags = arguments_flag_texts(arguments, "--header"), *headers = json_object();
    int error = 0;
    for (size_t i = 0; error == 0 && i < json_array_size(flags); i++)
        error = job_headers_add(headers, json_string_value(json_array_get(flags, i)));
    *out = error == 0 && json_object_size(headers) > 0 ? json_incref(headers) : NULL;
    if (*out) {
        call->level = HEADERS_LEVEL;
        call->needs_strict = true;
    }
    json_decref(headers);
    json_decref(flags);
    return error;
}

char *job_headers_text(const json_t *item)
{
    const json_t *headers = json_object_get(item, "headers");
    char *text = json_is_object(headers) ? json_dumps(headers, JSON_COMPACT | JSON_ENSURE_ASCII)
                                         : strdup("{}");
    CHECK(text);
    return text;
}

/* A producer must not make a worker delete any other key, so the form is exact. */
const char *job_headers_marker(const json_t *item, const char *queue)
{
    static const char middle[] = "/parts/";
    enum { NAME_DIGITS = 32, NUMBER_DIGITS = 3 };
    const json_t *order_key = json_object_get(item, "order_key");
    const size_t name_at = strlen(queue) + strlen(middle), number_at = name_at + NAME_DIGITS + 1;
    if (!json_object_get(json_object_get(item, "headers"), "insi-part") ||
        json_string_length(order_key) != number_at + NUMBER_DIGITS)
        return NULL;
    const char *key = json_string_value(order_key);
    const bool has_form = strncmp(key, queue, strlen(queue)) == 0 &&
                          strncmp(key + strlen(queue), middle, strlen(middle)) == 0 &&
                          strspn(key + name_at, "0123456789abcdef") == NAME_DIGITS &&
                          key[number_at - 1] == '/' &&
                          strspn(key + number_at, "0123456789") == NUMBER_DIGITS;
    return has_form ? key : NULL;
}

bool job_headers_show_fan_out(const json_t *item)
{
    const json_t *headers = json_object_get(item, "headers");
    return json_object_get(headers, "insi-part") || json_object_get(headers, "insi-parts");
}
