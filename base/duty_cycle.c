/* duty_cycle.c - see duty_cycle.h. */
#include "base/duty_cycle.h"

#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/* <linux/ioprio.h>, which older headers lack */
#define REST_IOPRIO_THREAD 1
#define REST_IOPRIO_NONE 0
#define REST_IOPRIO_IDLE (3 << 13)

void rest_begin(struct rest *rest, uint64_t least_speed)
{
    const uint64_t now_ns = clock_boot_ns();

    *rest = (struct rest){.least_speed = least_speed, .begun_ns = now_ns, .rested_ns = now_ns};
}

/* A system that does not grant this is only less smooth. */
void rest_yield_disk(bool yields)
{
    (void)syscall(SYS_ioprio_set, REST_IOPRIO_THREAD, 0,
                  yields ? REST_IOPRIO_IDLE : REST_IOPRIO_NONE);
}

void rest_for(uint64_t rest_ns)
{
    struct timespec time = {.tv_nsec = (long)(rest_ns < REST_MAX_NS ? rest_ns : REST_MAX_NS)};

    (void)clock_nanosleep(CLOCK_MONOTONIC, 0, &time, NULL); /* a signal may end it early */
}

void rest_since(uint64_t since_ns, unsigned times)
{
    rest_for((clock_boot_ns() - since_ns) * times);
}

void rest_after(struct rest *rest, uint64_t bytes)
{
    uint64_t now_ns = clock_boot_ns();
    uint64_t due_bytes = (now_ns - rest->begun_ns) / NS_PER_MS * rest->least_speed / 1000;
    bool is_first = rest->bytes == 0;

    rest->bytes += bytes;
    bool is_behind = rest->bytes < due_bytes;
    if (is_first || is_behind != rest->is_behind)
        rest_yield_disk(!is_behind);
    rest->is_behind = is_behind;
    if (!is_behind)
        rest_since(rest->rested_ns, REST_TIMES);
    rest->rested_ns = clock_boot_ns();
}
