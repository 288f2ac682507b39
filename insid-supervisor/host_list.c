/* host_list.c - see host_list.h. */
#include "insid-supervisor/host_list.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/error.h"

#define HOST_LIST_LABEL_MAX 63
#define HOST_LIST_DIGITS "0123456789"
#define HOST_LIST_LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"

/* Resolvers and browsers take a name that ends in a number, such as 10.1 or 0x7f, for an
 * address. */
static bool host_list_is_number(const char *label)
{
    if (strncasecmp(label, "0x", 2) == 0)
        return !label[2 + strspn(label + 2, HOST_LIST_DIGITS "abcdefABCDEF")];
    return !label[strspn(label, HOST_LIST_DIGITS)];
}

/* The rules of RFC 1123. Java refuses a certificate for any other name. */
static const char *host_list_verify_name(const char *name)
{
    if (strpbrk(name, ":/[]"))
        return "is not a DNS name or an IP address; leave out any scheme, port and brackets";
    if (name[strspn(name, HOST_LIST_LETTERS HOST_LIST_DIGITS ".-")])
        return "has a character other than letters, digits, '.' and '-'";
    for (const char *label = name;;) {
        const size_t len = strcspn(label, ".");
        if (len == 0 || len > HOST_LIST_LABEL_MAX)
            return "needs 1 to 63 characters before and after each dot";
        if (label[0] == '-' || label[len - 1] == '-')
            return "has a part that begins or ends with '-'";
        if (!label[len])
            return host_list_is_number(label) ? "is not a valid IP address" : NULL;
        label += len + 1;
    }
}

const char *host_list_parse_item(struct host_item *item, struct slice text)
{
    static const uint8_t any[sizeof(item->address)];
    *item = (struct host_item){0};
    if (text.len == 0)
        return "is empty";
    if (text.len >= sizeof(item->text))
        return "has more than 253 characters";
    memcpy(item->text, text.data, text.len);
    if (inet_pton(AF_INET, item->text, item->address) == 1)
        item->address_len = sizeof(struct in_addr);
    else if (inet_pton(AF_INET6, item->text, item->address) == 1)
        item->address_len = sizeof(struct in6_addr);
    else
        return host_list_verify_name(item->text);
    return memcmp(item->address, any, sizeof(any)) == 0 ? "is not the address of one machine"
                                                        : NULL;
}

bool host_list_is_same(const struct host_item *a, const struct host_item *b)
{
    if (a->address_len == 0)
        return strcasecmp(a->text, b->text) == 0;
    return slice_equal(slice_of(a->address, a->address_len), slice_of(b->address, b->address_len));
}

bool host_list_has(const struct host_list *list, const struct host_item *item)
{
    for (unsigned i = 0; i < list->count; i++)
        if (host_list_is_same(&list->items[i], item))
            return true;
    return false;
}

static int host_list_add(struct host_list *list, const char *flag, struct slice text)
{
    struct host_item item;
    const char *fault = host_list_parse_item(&item, text);
    if (!fault && host_list_has(list, &item))
        fault = "is repeated";
    if (fault && !slice_has_control(text))
        fprintf(stderr, "insid: %s: '%.*s' %s\n", flag, (int)text.len, (const char *)text.data,
                fault);
    else if (fault)
        fprintf(stderr, "insid: %s: item %u has a control character\n", flag, list->count + 1);
    else if (list->count == LIMIT_NODES)
        fprintf(stderr, "insid: %s: more than %d items\n", flag, LIMIT_NODES);
    if (fault || list->count == LIMIT_NODES)
        return E_USAGE;
    list->items[list->count++] = item;
    return 0;
}

int host_list_parse(struct host_list *list, const char *flag, const char *text)
{
    int error = 0;
    list->count = 0;
    while (text && error == 0) {
        const size_t len = strcspn(text, ",");
        error = host_list_add(list, flag, slice_of(text, len));
        text = text[len] ? text + len + 1 : NULL;
    }
    return error;
}
