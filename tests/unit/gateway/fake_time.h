/* fake_time.h - a clock that stands until the test moves it, and the timers that follow it. */
#ifndef INSI_TESTS_UNIT_GATEWAY_FAKE_TIME_H
#define INSI_TESTS_UNIT_GATEWAY_FAKE_TIME_H

#include "procs/gateway/loop/timers.h"

extern uint64_t fake_now_ns;
extern struct timers fake_timers;

void fake_time_start(void);

/* Moves the clock in one jump, and runs turns until no timer is due. */
void fake_time_pass(uint64_t ns);
uint64_t fake_time_next_ns(void); /* when a timer is due, or TIMER_NEVER */

#endif
