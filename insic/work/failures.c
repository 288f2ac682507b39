/* failures.c - a list that only grows, which costs less to search than a job costs to run. */
#include "insic/work/failures.h"

#include <string.h>
#include <sys/param.h>

#include "base/hash.h"

void failures_note(struct failures *failures, const char *job, bool has_failed)
{
    const uint64_t hash = hash_crc64(0, job, strlen(job)) | 1;
    const size_t added = failures->added;
    for (size_t i = 0; i < MIN(added, FAILURES_MAX); i++)
        if (failures->jobs[i] == hash) {
            failures->jobs[i] = has_failed ? hash : 0;
            return;
        }
    const size_t place = has_failed ? failures->added++ : FAILURES_MAX;
    if (place < FAILURES_MAX)
        failures->jobs[place] = hash;
}

uint64_t failures_count(const struct failures *failures)
{
    const size_t added = failures->added;
    uint64_t count = added;
    for (size_t i = 0; i < MIN(added, FAILURES_MAX); i++)
        count -= failures->jobs[i] == 0;
    return count;
}
