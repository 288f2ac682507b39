/* condition.c - turns flags into conditions. */
#include "insic/text/condition.h"

#include <string.h>

#include "base/error.h"
#include "insic/text/print.h"

const char *condition_space_of(const char *path)
{
    if (strncmp(path, "/cache/", strlen("/cache/")) == 0)
        return "cache";
    return strncmp(path, "/atomic/", strlen("/atomic/")) == 0 ? "atomics" : "values";
}

static int condition_take_value(struct arguments *arguments, const char *path, json_t *body)
{
    json_t *value;
    if (strcmp(condition_space_of(path), "atomics") == 0)
        return arguments_add_number(arguments, "--if-value", body, "old_value");
    int error = arguments_flag_value(arguments, "--if-value", &value);
    if (value)
        json_object_set_new(body, "old_value", value);
    return error;
}

int condition_take(struct arguments *arguments, const char *path, json_t *body)
{
    const char *lock = arguments_flag(arguments, "--lock");
    bool is_absent = arguments_flag(arguments, "--if-absent");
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
        json_object_set_new(body, "exists", json_false());
    if (lock)
        json_object_set_new(body, "lock", json_string(lock));
    int error = arguments_add_number(arguments, "--fence", body, "fence");
    error = error != 0 ? error : arguments_add_number(arguments, "--if-index", body, "index");
    return error != 0 ? error : condition_take_value(arguments, path, body);
}
