/* duty_cycle.c - puts a thread to sleep between its steps, and sets its priority at the disk. */
#include "base/os/duty_cycle.h"

#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/* <linux/ioprio.h>, which older headers lack */
#define DUTY_CYCLE_IOPRIO_THREAD 1
#define DUTY_CYCLE_IOPRIO_NONE 0
#define DUTY_CYCLE_IOPRIO_IDLE (3 << 13)

/* Errors are ignored: the priority only affects the latency of others. */
void duty_cycle_yield_disk(bool yields)
{
    (void)syscall(SYS_ioprio_set, DUTY_CYCLE_IOPRIO_THREAD, 0,
                  yields ? DUTY_CYCLE_IOPRIO_IDLE : DUTY_CYCLE_IOPRIO_NONE);
}

void duty_cycle_sleep(uint64_t pause_ns)
{
    const struct timespec time = {
        .tv_nsec = (long)(pause_ns < DUTY_CYCLE_SLEEP_NS ? pause_ns : DUTY_CYCLE_SLEEP_NS)};

    (void)clock_nanosleep(CLOCK_MONOTONIC, 0, &time, NULL); /* a signal may end it early */
}

void duty_cycle_init(struct duty_cycle *cycle, uint64_t least_speed)
{
    const uint64_t now_ns = clock_boot_ns();

    *cycle = (struct duty_cycle){.least_speed = least_speed, .begun_ns = now_ns, .step_ns = now_ns};
}

void duty_cycle_begin_step(struct duty_cycle *cycle)
{
    cycle->step_ns = clock_boot_ns();
}

void duty_cycle_end_step(struct duty_cycle *cycle, uint64_t bytes)
{
    const uint64_t now_ns = clock_boot_ns();
    const uint64_t due_bytes = (now_ns - cycle->begun_ns) / NS_PER_MS * cycle->least_speed / 1000;
    const bool is_first = cycle->bytes == 0;

    cycle->bytes += bytes;
    const bool is_behind = cycle->bytes < due_bytes;
    if (is_first || is_behind != cycle->is_behind)
        duty_cycle_yield_disk(!is_behind);
    cycle->is_behind = is_behind;
    if (!is_behind)
        duty_cycle_sleep(duty_cycle_pause_ns(now_ns - cycle->step_ns, DUTY_CYCLE_PARTS));
    duty_cycle_begin_step(cycle);
}
