/* openapi_json.c - a step of the build: converts procs/gateway/api/openapi.yaml, on stdin, to the
 * JSON that the gateway serves. The head of that file says what changes on the way.
 *
 * A YAML node and its aliases become one JSON value, so a component is known by its address. */
#include <err.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>
#include <yaml.h>

#include "base/version.h"

#define OPENAPI_FAIL(format, ...) errx(EXIT_FAILURE, "openapi.yaml: " format, __VA_ARGS__)

/* ---- from YAML to JSON ---- */

struct source {
    yaml_document_t document;
    json_t *values; /* owns what each node has become, by the id of the node */
};

static json_t *convert(struct source *source, int id);

static json_t *convert_scalar(const yaml_node_t *node)
{
    const char *text = (const char *)node->data.scalar.value;
    json_t *literal = node->data.scalar.style == YAML_PLAIN_SCALAR_STYLE
                          ? json_loads(text, JSON_DECODE_ANY, NULL)
                          : NULL;
    return literal != NULL ? literal : json_string(text);
}

static json_t *convert_sequence(struct source *source, const yaml_node_t *node)
{
    json_t *array = json_array();
    for (const yaml_node_item_t *item = node->data.sequence.items.start;
         item < node->data.sequence.items.top; item++)
        json_array_append(array, convert(source, *item));
    return array;
}

static json_t *convert_mapping(struct source *source, const yaml_node_t *node)
{
    json_t *object = json_object();
    for (const yaml_node_pair_t *pair = node->data.mapping.pairs.start;
         pair < node->data.mapping.pairs.top; pair++) {
        const char *name = json_string_value(convert(source, pair->key));
        json_t *value = convert(source, pair->value);
        /* In a flow mapping, a comma in a text without quotes begins a member without a value. */
        if (name == NULL || json_object_get(object, name) != NULL ||
            (json_is_string(value) && json_string_length(value) == 0))
            OPENAPI_FAIL("line %zu: each name must be a string, be unique, and have a value",
                         yaml_document_get_node(&source->document, pair->key)->start_mark.line + 1);
        json_object_set(object, name, value);
    }
    json_t *merged = json_object_get(object, "<<");
    const size_t count = json_is_array(merged) ? json_array_size(merged) : merged != NULL;
    for (size_t i = 0; i < count; i++) {
        json_t *one = json_is_array(merged) ? json_array_get(merged, i) : merged;
        if (json_object_update_missing(object, one) != 0)
            OPENAPI_FAIL("line %zu: '<<' takes only mappings", node->start_mark.line + 1);
    }
    json_object_del(object, "<<");
    return object;
}

static json_t *convert(struct source *source, int id)
{
    const yaml_node_t *node = yaml_document_get_node(&source->document, id);
    char name[sizeof("-2147483648")];
    snprintf(name, sizeof(name), "%d", id);
    if (json_object_get(source->values, name) == NULL)
        json_object_set_new(source->values, name,
                            node->type == YAML_SCALAR_NODE     ? convert_scalar(node)
                            : node->type == YAML_SEQUENCE_NODE ? convert_sequence(source, node)
                                                               : convert_mapping(source, node));
    return json_object_get(source->values, name);
}

static json_t *read_yaml(FILE *file)
{
    struct source source = {.values = json_object()};
    yaml_parser_t parser;
    yaml_parser_initialize(&parser);
    yaml_parser_set_input_file(&parser, file);
    if (!yaml_parser_load(&parser, &source.document))
        OPENAPI_FAIL("line %zu: %s", parser.problem_mark.line + 1, parser.problem);
    if (yaml_document_get_root_node(&source.document) == NULL)
        OPENAPI_FAIL("%s", "the file is empty");
    json_t *root = json_incref(convert(&source, 1));
    json_decref(source.values);
    yaml_document_delete(&source.document);
    yaml_parser_delete(&parser);
    return root;
}

/* ---- components ---- */

/* Adds the schemas with a title, in or below this value, to `schemas`. */
static void collect_titled(json_t *value, json_t *schemas)
{
    const char *name, *title = json_string_value(json_object_get(value, "title"));
    json_t *child;
    size_t i;
    if (title != NULL) {
        const json_t *known = json_object_get(schemas, title);
        if (known != NULL && known != value)
            OPENAPI_FAIL("two schemas have the name '%s'", title);
        json_object_set(schemas, title, value);
    }
    json_object_foreach(value, name, child)
    {
        collect_titled(child, schemas);
    }
    json_array_foreach(value, i, child)
    {
        collect_titled(child, schemas);
    }
}

/* Returns a new reference: to a "$ref" if the value is a component, otherwise to the value. */
static json_t *refer_to(json_t *value, json_t *components)
{
    const char *kind, *name;
    json_t *group, *component;
    json_object_foreach(components, kind, group)
    {
        json_object_foreach(group, name, component)
        {
            if (component == value)
                return json_pack("{s:s+++}", "$ref", "#/components/", kind, "/", name);
        }
    }
    return json_incref(value);
}

/* Replaces each component below this value with a "$ref". */
static void link_components(json_t *value, json_t *components)
{
    const char *name;
    json_t *child;
    size_t i;
    json_object_foreach(value, name, child)
    {
        json_object_set_new(value, name, refer_to(child, components));
        link_components(json_object_get(value, name), components);
    }
    json_array_foreach(value, i, child)
    {
        json_array_set_new(value, i, refer_to(child, components));
        link_components(json_array_get(value, i), components);
    }
}

/* Each schema of `oneOf` must have a title, and a `const` for the discriminating property. */
static void map_discriminator(json_t *schema)
{
    json_t *discriminator = json_object_get(schema, "discriminator"), *choice;
    const char *property = json_string_value(json_object_get(discriminator, "propertyName"));
    size_t i;
    if (property == NULL)
        return;
    json_t *mapping = json_object();
    json_array_foreach(json_object_get(schema, "oneOf"), i, choice)
    {
        const char *title, *constant;
        if (json_unpack(choice, "{s:s, s:{s:{s:s}}}", "title", &title, "properties", property,
                        "const", &constant) != 0)
            OPENAPI_FAIL("choice %zu of a discriminator needs a title and a const '%s'", i + 1,
                         property);
        json_object_set_new(mapping, constant, json_pack("s+", "#/components/schemas/", title));
    }
    json_object_set_new(discriminator, "mapping", mapping);
}

/* ---- what generators need ---- */

/* Calls `visit` for each value that is, or is below, a member named `within`. NULL matches all. */
static void visit_within(json_t *value, const char *within, void (*visit)(json_t *value))
{
    const char *name;
    json_t *child;
    size_t i;
    if (within == NULL)
        visit(value);
    json_object_foreach(value, name, child)
    {
        visit_within(child, within != NULL && strcmp(name, within) != 0 ? within : NULL, visit);
    }
    json_array_foreach(value, i, child)
    {
        visit_within(child, within, visit);
    }
}

/* JSON Schema allows further fields by default, but openapi-generator assumes the opposite. */
static void allow_further_fields(json_t *schema)
{
    if (json_object_get(schema, "properties") != NULL || json_object_get(schema, "allOf") != NULL)
        json_object_set_new(schema, "additionalProperties", json_true());
}

static bool has_string(const json_t *array, const char *text)
{
    for (size_t i = 0; i < json_array_size(array); i++) {
        if (strcmp(json_string_value(json_array_get(array, i)), text) == 0)
            return true;
    }
    return false;
}

/* openapi-generator initializes an optional array or map as empty, and sends that, unless it is
 * nullable. The type `null` would be untrue, and would make other generators send it. */
static void leave_containers_unset(json_t *schema)
{
    json_t *fields = json_object_get(schema, "properties"), *field;
    const char *name;
    json_object_foreach(fields, name, field)
    {
        const char *type = json_string_value(json_object_get(field, "type"));
        if (type == NULL || (strcmp(type, "array") != 0 && strcmp(type, "object") != 0) ||
            json_object_get(field, "properties") != NULL ||
            has_string(json_object_get(schema, "required"), name))
            continue;
        field = json_copy(field); /* others may require it */
        json_object_set_new(field, "x-nullable", json_true());
        json_object_set_new(fields, name, field);
    }
}

/* Some generators take an `allOf` of one schema for that schema, and drop the fields beside it. */
static void move_fields_into_all_of(json_t *schema)
{
    json_t *all = json_object_get(schema, "allOf");
    if (all == NULL || json_object_get(schema, "properties") == NULL)
        return;
    json_array_append_new(all, json_pack("{s:s, s:O*, s:O}", "type", "object", "required",
                                         json_object_get(schema, "required"), "properties",
                                         json_object_get(schema, "properties")));
    json_object_del(schema, "required");
    json_object_del(schema, "properties");
}

int main(void)
{
    json_t *root = read_yaml(stdin), *group, *component;
    json_t *paths = json_object_get(root, "paths");
    json_t *components = json_object_get(root, "components");
    json_t *schemas = json_object_get(components, "schemas");
    const char *kind, *name;

    json_object_del(root, "x-templates");
    json_object_set_new(json_object_get(root, "info"), "version", json_string(INSI_VERSION));
    visit_within(paths, "responses", allow_further_fields);
    visit_within(paths, "requestBody", leave_containers_unset);
    collect_titled(json_object_get(components, "responses"), schemas);
    collect_titled(paths, schemas);
    json_object_foreach(schemas, name, component)
    {
        map_discriminator(component);
    }
    json_object_foreach(schemas, name, component)
    {
        move_fields_into_all_of(component);
    }
    link_components(paths, components);
    json_object_foreach(components, kind, group)
    {
        json_object_foreach(group, name, component)
        {
            link_components(component, components);
        }
    }
    if (json_dumpf(root, stdout, JSON_COMPACT | JSON_REAL_PRECISION(15)) != 0 ||
        fflush(stdout) != 0)
        err(EXIT_FAILURE, "cannot write the document");
    json_decref(root);
    return EXIT_SUCCESS;
}
