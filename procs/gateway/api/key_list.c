/* key_list.c - see key_list.h: a heap, and heapsort. */
#include "procs/gateway/api/key_list.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"

#define KEY_LIST_FIRST 16
#define KEY_LIST_SORTED 64 /* rows that one call of key_list_sort puts in their place */

static bool key_is_before(const struct apikey_place *a, const struct apikey_place *b)
{
    if (a->created_ms != b->created_ms)
        return a->created_ms < b->created_ms;
    int order = memcmp(&a->scope, &b->scope, SCOPE_BYTES);
    return (order != 0 ? order : memcmp(&a->id, &b->id, TOKEN_ID_BYTES)) < 0;
}

void key_list_init(struct key_list *list, const struct apikey_place *after, unsigned limit)
{
    *list = (struct key_list){.after = *after, .limit = limit};
}

void key_list_fini(struct key_list *list)
{
    free(list->places);
    list->places = NULL;
}

/* Puts a row where it belongs in a heap of `count` rows whose top is free. */
static void key_heap_sink(struct apikey_place *heap, unsigned count, struct apikey_place row)
{
    unsigned at = 0;
    for (;;) {
        unsigned child = 2 * at + 1;
        if (child + 1 < count && key_is_before(&heap[child], &heap[child + 1]))
            child++;
        if (child >= count || !key_is_before(&row, &heap[child]))
            break;
        heap[at] = heap[child];
        at = child;
    }
    heap[at] = row;
}

static void key_heap_rise(struct apikey_place *heap, unsigned at, struct apikey_place row)
{
    while (at > 0 && key_is_before(&heap[(at - 1) / 2], &row)) {
        heap[at] = heap[(at - 1) / 2];
        at = (at - 1) / 2;
    }
    heap[at] = row;
}

void key_list_add(struct key_list *list, const struct apikey_place *place)
{
    if (!key_is_before(&list->after, place))
        return;
    bool is_full = list->limit > 0 && list->count == list->limit;
    list->is_cut = list->is_cut || is_full;
    if (is_full && !key_is_before(place, &list->places[0]))
        return;
    if (is_full) {
        key_heap_sink(list->places, list->count, *place);
        return;
    }
    if (list->count == list->room)
        list->places = mem_grow(list->places, &list->room, sizeof(*list->places), KEY_LIST_FIRST);
    key_heap_rise(list->places, list->count++, *place);
    list->unsorted = list->count;
}

bool key_list_sort(struct key_list *list)
{
    for (unsigned i = 0; i < KEY_LIST_SORTED && list->unsorted > 1; i++) {
        struct apikey_place last = list->places[0];
        list->unsorted--;
        key_heap_sink(list->places, list->unsorted, list->places[list->unsorted]);
        list->places[list->unsorted] = last;
    }
    return list->unsorted <= 1;
}
