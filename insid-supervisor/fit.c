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

unsigned fit_judge(const struct config *config, const struct tmpfs_budget *budget,
                   struct fit_setting out[FIT_SETTINGS])
{
    const struct tmpfs_retention retention = {config->events.retention_bytes,
                                              config->watch.retention_bytes};
    unsigned count = 0;

    count += fit_note(&out[count], "cache.maxBytes", config->cache.max_bytes,
                      tmpfs_cache_bytes(budget, &retention));
    count += fit_note(&out[count], "events.retention", retention.events_bytes,
                      tmpfs_max_retention_bytes(budget));
    count += fit_note(&out[count], "limits.maxBody", config->limits.max_body_bytes,
                      tmpfs_work_bytes(budget->memory_bytes) / FIT_BODY_COPIES);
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

static void fit_log(const struct fit_setting *setting, const struct tmpfs_budget *budget,
                    const char *whose)
{
    char configured[FIT_SIZE_BYTES], fits[FIT_SIZE_BYTES], memory[FIT_SIZE_BYTES];
    char tmpfs[FIT_SIZE_BYTES] = "unlimited";

    fit_size(setting->configured_bytes, configured);
    fit_size(setting->fitting_bytes, fits);
    if (budget->tmpfs_bytes != PATH_UNLIMITED)
        fit_size(fit_round(budget->tmpfs_bytes), tmpfs);
    fit_size(fit_round(budget->memory_bytes), memory);
    LOG_WARN("setting_too_large", LOG_STR("setting", setting->name),
             LOG_STR("configured", configured), LOG_STR("fits", fits), LOG_STR("tmpfs", tmpfs),
             LOG_STR("memory", memory), LOG_STR("memory_of", whose));
}

void fit_check(const struct config *config, const char *shm_folder)
{
    struct fit_setting settings[FIT_SETTINGS];
    struct tmpfs_place place = {0};
    struct memory memory;
    struct tmpfs_budget budget;

    tmpfs_budget_open(&place, shm_folder);
    if (tmpfs_budget_measure(&place, &budget) != 0)
        return;
    memory_measure(&place.memory, &memory);
    unsigned count = fit_judge(config, &budget, settings);
    for (unsigned i = 0; i < count; i++)
        fit_log(&settings[i], &budget, memory.limited_by[0] ? memory.limited_by : "the machine");
}
