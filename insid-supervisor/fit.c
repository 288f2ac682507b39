/* fit.c - compares the configuration with what the machine has. */
#include "insid-supervisor/fit.h"

#include <stdio.h>

#include "base/log.h"

#define FIT_MIB (1u << 20)

/* Rounds down to a number that is easy to read. */
static uint64_t fit_round(uint64_t bytes)
{
    uint64_t unit = bytes >= FIT_MIB ? FIT_MIB : 1024;

    return bytes / unit * unit;
}

static unsigned fit_note(struct fit_setting *out, const char *name, uint64_t configured,
                         uint64_t fitting)
{
    *out = (struct fit_setting){name, configured, fit_round(fitting)};
    return configured > fitting;
}

unsigned fit_judge(const struct config *config, const struct room *room,
                   struct fit_setting out[FIT_SETTINGS])
{
    const struct room_retention retention = {config->events.retention_bytes,
                                             config->watch.retention_bytes};
    unsigned count = 0;

    count += fit_note(&out[count], "cache.maxBytes", config->cache.max_bytes,
                      room_cache_bytes(room, &retention));
    count += fit_note(&out[count], "events.retention", retention.events_bytes,
                      room_fitting_retention_bytes(room));
    count += fit_note(&out[count], "limits.maxBody", config->limits.max_body_bytes,
                      room_work_bytes(room->memory_bytes) / FIT_BODY_COPIES);
    return count;
}

void fit_size(uint64_t bytes, char out[FIT_SIZE_BYTES])
{
    static const char *const units[] = {"", "KiB", "MiB", "GiB"};
    unsigned unit = 0;

    while (unit < 3 && bytes % 1024 == 0 && bytes > 0) {
        bytes /= 1024;
        unit++;
    }
    snprintf(out, FIT_SIZE_BYTES, "%llu%s", (unsigned long long)bytes, units[unit]);
}

static void fit_log(const struct fit_setting *setting, const struct room *room, const char *whose)
{
    char configured[FIT_SIZE_BYTES], fits[FIT_SIZE_BYTES], tmpfs[FIT_SIZE_BYTES],
        memory[FIT_SIZE_BYTES];

    fit_size(setting->configured_bytes, configured);
    fit_size(setting->fitting_bytes, fits);
    fit_size(fit_round(room->tmpfs_bytes), tmpfs);
    fit_size(fit_round(room->memory_bytes), memory);
    LOG_WARN("setting_too_large", LOG_STR("setting", setting->name),
             LOG_STR("configured", configured), LOG_STR("fits", fits), LOG_STR("tmpfs", tmpfs),
             LOG_STR("memory", memory), LOG_STR("memory_of", whose));
}

void fit_check(const struct config *config, const char *shm_folder)
{
    struct fit_setting settings[FIT_SETTINGS];
    struct room_place place = {0};
    struct memory memory;
    struct room room;

    room_open(&place, shm_folder);
    if (room_look(&place, &room) != 0)
        return;
    memory_look(&place.memory, &memory);
    unsigned count = fit_judge(config, &room, settings);
    for (unsigned i = 0; i < count; i++)
        fit_log(&settings[i], &room, memory.limited_by[0] ? memory.limited_by : "the machine");
}
