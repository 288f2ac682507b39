/* recovery_id.c - makes and recognizes the ids of recovered clusters. */
#include "procs/raft/members/recovery_id.h"

#include <string.h>

#include "base/bytes.h"
#include "base/hash.h"
#include "base/model/token.h"

#define RECOVERY_ID_ROOT_BYTES 5
#define RECOVERY_ID_SUMMED_BYTES 12

static const char recovery_id_label[] = "insi anew";
static const char recovery_id_rescue_label[] = "insi rescue";

static uint32_t recovery_id_sum(const uint8_t cluster[WAL_CLUSTER_BYTES], const char *label)
{
    return hash_crc32c(hash_crc32c(0, label, strlen(label)), cluster, RECOVERY_ID_SUMMED_BYTES);
}

static bool recovery_id_has_label(const uint8_t cluster[WAL_CLUSTER_BYTES], const char *label)
{
    return bytes_get_big_u32(cluster + RECOVERY_ID_SUMMED_BYTES) == recovery_id_sum(cluster, label);
}

bool recovery_id_is_one(const uint8_t cluster[WAL_CLUSTER_BYTES])
{
    return recovery_id_has_label(cluster, recovery_id_label);
}

/* 0: before any cluster that replaces another one. */
static uint32_t recovery_id_founded_s(const uint8_t cluster[WAL_CLUSTER_BYTES])
{
    if (!recovery_id_is_one(cluster) && !recovery_id_has_label(cluster, recovery_id_rescue_label))
        return 0;
    return bytes_get_big_u32(cluster + RECOVERY_ID_ROOT_BYTES);
}

bool recovery_id_replaces(const uint8_t cluster[WAL_CLUSTER_BYTES],
                          const uint8_t old[WAL_CLUSTER_BYTES])
{
    if (!recovery_id_is_one(cluster) || memcmp(cluster, old, RECOVERY_ID_ROOT_BYTES) != 0)
        return false;
    return recovery_id_is_one(old) ? memcmp(cluster, old, RECOVERY_ID_SUMMED_BYTES) > 0
                                   : recovery_id_founded_s(cluster) > recovery_id_founded_s(old);
}

static void recovery_id_fill(uint8_t out[WAL_CLUSTER_BYTES], const uint8_t old[WAL_CLUSTER_BYTES],
                             uint32_t founded_s, const char *label)
{
    memcpy(out, old, RECOVERY_ID_ROOT_BYTES);
    bytes_put_big_u32(out + RECOVERY_ID_ROOT_BYTES, founded_s);
    token_random(out + RECOVERY_ID_ROOT_BYTES + 4,
                 RECOVERY_ID_SUMMED_BYTES - RECOVERY_ID_ROOT_BYTES - 4);
    bytes_put_big_u32(out + RECOVERY_ID_SUMMED_BYTES, recovery_id_sum(out, label));
}

void recovery_id_make(uint8_t out[WAL_CLUSTER_BYTES], const uint8_t old[WAL_CLUSTER_BYTES],
                      uint64_t now_s)
{
    const uint32_t old_s = recovery_id_founded_s(old);
    recovery_id_fill(out, old, now_s > old_s ? (uint32_t)now_s : old_s + 1, recovery_id_label);
}

void recovery_id_make_rescue(uint8_t out[WAL_CLUSTER_BYTES],
                             const uint8_t source[WAL_CLUSTER_BYTES])
{
    recovery_id_fill(out, source, recovery_id_founded_s(source), recovery_id_rescue_label);
}
