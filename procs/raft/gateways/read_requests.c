/* read_requests.c - keeps read-index requests until they are answered. */
#include "procs/raft/gateways/read_requests.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"

#define READ_REQUESTS_CAPACITY_MIN 64
#define READ_REQUESTS_CAPACITY_KEEP 1024

struct read_request {
    struct request_origin origin;
    uint64_t read_id;
};

bool read_requests_add(struct read_requests *requests, const struct request_origin *origin)
{
    if (requests->count == READ_REQUESTS_MAX)
        return false;
    if (requests->count == requests->capacity)
        requests->list = mem_grow(requests->list, &requests->capacity, sizeof(struct read_request),
                                  READ_REQUESTS_CAPACITY_MIN);
    requests->list[requests->count++] = (struct read_request){.origin = *origin};
    return true;
}

uint64_t read_requests_ask(struct read_requests *requests)
{
    if (requests->asked == requests->count)
        return 0;
    requests->read_id++;
    while (requests->asked < requests->count)
        requests->list[requests->asked++].read_id = requests->read_id;
    return requests->read_id;
}

void read_requests_answer(struct read_requests *requests, uint64_t read_id,
                          read_requests_answer_fn *answer, void *arg)
{
    size_t first = 0;
    while (first < requests->asked && requests->list[first].read_id != read_id)
        first++;
    size_t end = first;
    for (; end < requests->asked && requests->list[end].read_id == read_id; end++)
        answer(&requests->list[end].origin, arg);
    if (end == first)
        return;
    memmove(&requests->list[first], &requests->list[end],
            (requests->count - end) * sizeof(struct read_request));
    requests->count -= end - first;
    requests->asked -= end - first;
    if (requests->count == 0 && requests->capacity > READ_REQUESTS_CAPACITY_KEEP) {
        free(requests->list);
        requests->list = NULL;
        requests->capacity = 0;
    }
}

void read_requests_fini(struct read_requests *requests)
{
    free(requests->list);
    *requests = (struct read_requests){0};
}
