/* request_steps.c - see request.h: a request whose handler takes several steps.
 *
 * Each step of a look() is a read of its own: it checks the token, has a lease or a read index, and
 * uses a transaction that pins pages of the map for this step only. So the client gets nothing that
 * was read without a lease. The worker may replace the map between steps. And every step sees
 * everything that was acknowledged before the request was sent. */
#include "procs/gateway/request/request_private.h"

void request_again(struct request *request)
{
    request->verdict = REQUEST_UNFINISHED;
}

void request_pause(struct request *request, void (*begin)(struct request *request))
{
    request->verdict = REQUEST_PAUSED;
    request->pause = begin;
}

void request_resume(struct request *request)
{
    if (request_client_has_left(request)) {
        request_refuse(request, REPLY_BAD_REQUEST, "the client has closed its connection");
        request->reply.closes = true;
        request_send(request);
        return;
    }
    request_set_deadline(request); /* each step may wait for this long */
    request_run(request);
}

static void request_on_step(void *arg)
{
    request_resume(arg);
}

void request_next_step(struct request *request)
{
    request->steps++;
    request->step.run = request_on_step;
    request->step.arg = request;
    request_hold(request);
    if (step_begin(&request->shared->steps, &request->step) == 0)
        return;
    request_refuse_later(request, "too many long requests are in progress", 0);
    request_send(request);
}
