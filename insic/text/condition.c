/* condition.c - turns flags into conditions, and conditions into checks. */
#include "insic/text/condition.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "insic/text/print.h"
#include "insic/text/value.h"

const char *condition_space_of(const char *path)
{
    if (strncmp(path, "/cache/", strlen("/cache/")) == 0)
        return "cache";
    return strncmp(path, "/atomic/", strlen("/atomic/")) == 0 ? "atomics" : "values";
}

/* ---- flags ---- */

void condition_add(json_t **conditions, const char *name, json_t *value)
{
    if (!*conditions)
        *conditions = json_object();
    CHECK(json_object_set_new(*conditions, name, value) == 0);
}

static int condition_take_number(const struct arguments *arguments, const char *flag,
                                 const char *name, json_t **conditions)
{
    json_t *number;
    int error = arguments_flag_number(arguments, flag, &number);
    if (number)
        condition_add(conditions, name, number);
    return error;
}

static int condition_take_value(struct arguments *arguments, const char *path, json_t **conditions)
{
    json_t *value;
    if (strcmp(condition_space_of(path), "atomics") == 0)
        return condition_take_number(arguments, "--if-value", "old_value", conditions);
    int error = arguments_flag_value(arguments, "--if-value", &value);
    if (value)
        condition_add(conditions, "old_value", value);
    return error;
}

int condition_take(struct arguments *arguments, const char *path, json_t **out)
{
    const char *lock = arguments_flag(arguments, "--lock");
    bool is_absent = arguments_flag(arguments, "--if-absent");
    *out = NULL;
    if (!lock != !arguments_flag(arguments, "--fence")) {
        print_error("Error", "--lock and --fence must be given together");
        return E_USAGE;
    }
    if (is_absent &&
        (arguments_flag(arguments, "--if-index") || arguments_flag(arguments, "--if-value"))) {
        print_error("Error", "--if-absent contradicts --if-index and --if-value");
        return E_USAGE;
    }
    if (is_absent)
        condition_add(out, "exists", json_false());
    if (lock)
        condition_add(out, "lock", json_string(lock));
    int error = condition_take_number(arguments, "--fence", "fence", out);
    error = error != 0 ? error : condition_take_number(arguments, "--if-index", "index", out);
    error = error != 0 ? error : condition_take_value(arguments, path, out);
    error = error != 0 ? error : condition_take_number(arguments, "--value", "value", out);
    if (error != 0) {
        json_decref(*out);
        *out = NULL;
    }
    return error;
}

/* ---- as a transaction ---- */

/* Appends a text and then the call. Takes the reference of the call. */
static void condition_append(struct buf *out, const char *before, json_t *call, const char *after)
{
    CHECK(call);
    CHECK(buf_append_text(out, before) == 0);
    value_append_json(out, call);
    CHECK(buf_append_text(out, after) == 0);
    json_decref(call);
}

void condition_encode_checks(struct condition_checks *out, const char *path, json_t *key,
                             struct slice write, const json_t *conditions)
{
    struct buf *body = &out->body;
    json_t *lock = json_object_get(conditions, "lock");
    json_t *exists = json_object_get(conditions, "exists");
    json_t *index = json_object_get(conditions, "index");
    json_t *first = json_object_get(conditions, "value");
    json_t *value = json_deep_copy(json_object_get(conditions, "old_value")); /* it is encoded */
    if (json_object_get(conditions, "exact")) {
        json_decref(value);
        return;
    }
    CHECK(buf_append_text(body, "{\"do\":[") == 0);
    if (lock) {
        condition_append(body, "",
                         json_pack("{s:s, s:O, s:O}", "call", "/check", "lock", lock, "fence",
                                   json_object_get(conditions, "fence")),
                         ",");
        out->place++;
    }
    if (exists || index || value) {
        condition_append(body, "",
                         json_pack("{s:s, s:O, s:s, s:O*, s:O*, s:o*}", "call", "/check", "key",
                                   key, "of", condition_space_of(path), "exists", exists, "index",
                                   index, "value", value),
                         ",");
        out->place++;
    }
    CHECK(buf_printf(body, "{\"call\":\"%s\",", path) == 0);
    CHECK(buf_append(body, (const char *)write.data + 1, write.len - 1) == 0); /* after its '{' */
    if (first)
        condition_append(
            body, ",",
            json_pack("{s:s, s:O, s:O}", "call", "/atomic/add", "key", key, "delta", first), "");
    CHECK(buf_append_text(body, "]}") == 0);
}

void condition_unwrap(struct buf *response, size_t place)
{
    json_t *whole = response->len == 0 ? NULL
                                       : json_loadb((const char *)response->data, response->len,
                                                    JSON_ALLOW_NUL, NULL);
    json_t *result = json_array_get(json_object_get(whole, "results"), place);
    if (json_object_set(result, "index", json_object_get(whole, "index")) == 0 ||
        json_object_del(whole, "call") == 0) {
        buf_clear(response);
        value_append_json(response, result ? result : whole);
    }
    json_decref(whole);
}
