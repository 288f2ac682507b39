/* queue_rates.h - the settings of a queue that space its jobs out: its rate limit and pause_for. */
#ifndef INSI_GATEWAY_API_QUEUE_RATES_H
#define INSI_GATEWAY_API_QUEUE_RATES_H

#include "procs/gateway/request/request.h"

/* Takes "rate_limit", "rate_per" and "pause_for". False after a refusal. */
bool queue_rates_take(struct request *request, struct command *command);

#endif
