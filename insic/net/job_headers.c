/* job_headers.c - parses --header, and writes headers as JSON. */
#include "insic/net/job_headers.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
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

int job_headers_take(const struct arguments *arguments, json_t *body)
{
    json_t *flags = arguments_flag_texts(arguments, "--header"), *headers = json_object();
    int error = 0;
    for (size_t i = 0; error == 0 && i < json_array_size(flags); i++)
        error = job_headers_add(headers, json_string_value(json_array_get(flags, i)));
    if (json_object_size(headers) > 0)
        json_object_set(body, "headers", headers);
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
