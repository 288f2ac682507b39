/* host_list.h - the DNS names and IP addresses that an operator lists on the command line.
 *
 * A valid host has only letters, digits, dots, hyphens and colons, and does not begin with a dot or
 * a hyphen. So it is safe as the name of a folder, within quotes in YAML, and in a shell.
 */
#ifndef INSI_SUPERVISOR_HOST_LIST_H
#define INSI_SUPERVISOR_HOST_LIST_H

#include <stdint.h>

#include "base/limits.h"
#include "base/slice.h"

#define HOST_LIST_TEXT_BYTES 254

struct host_item {
    char text[HOST_LIST_TEXT_BYTES]; /* as the operator wrote it */
    uint8_t address[16];
    unsigned address_len; /* 4 or 16; 0: a DNS name */
};

struct host_list {
    struct host_item items[LIMIT_NODES];
    unsigned count;
};

/* Returns NULL, or why the text is not a host: "is not ...", "has ...". */
const char *host_list_parse_item(struct host_item *item, struct slice text);

/* Reads the value of this flag; NULL is an empty list. Returns E_USAGE after printing the error, if
 * an item is malformed or repeated, or there are too many. */
int host_list_parse(struct host_list *list, const char *flag, const char *text);

/* Ignores the case of a name, and the notation of an address. */
bool host_list_is_same(const struct host_item *a, const struct host_item *b);
bool host_list_has(const struct host_list *list, const struct host_item *item);

#endif
