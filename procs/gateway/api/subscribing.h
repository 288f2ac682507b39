/* subscribing.h - the common parts of the calls with streamed answers: GET /events/subscribe,
 * /events/stream and /watch.
 */
#ifndef INSI_GATEWAY_SUBSCRIBING_H
#define INSI_GATEWAY_SUBSCRIBING_H

#include "procs/gateway/request/request.h"

/* Whether this request can become a WebSocket, and its page may open one. False after a refusal,
 * which names another way to subscribe. */
bool subscribing_check_socket(struct request *request, const char *otherwise);

/* Checks a topic, or a prefix with its '*', against the token's prefix, and narrows it as
 * params_narrow does. It must not be empty. False after a refusal, which names the field. */
bool subscribing_narrow_topic(struct request *request, const char *name, struct slice *topic);

/* Lets the subscription begin after the position in the text. False if the text is not one. */
bool subscribing_parse_after(struct slice text, struct subscriber_params *params);

/* Takes the parameter `ping`. False after a refusal. */
bool subscribing_take_ping(struct request *request, struct subscriber_params *params);

/* Takes the header Last-Event-ID, with which a browser resumes a stream. Only subscribers of events
 * can resume in the middle of an index. False after a refusal. */
bool subscribing_take_last(struct request *request, bool is_of_events,
                           struct subscriber_params *params);

/* Completes params with the request's scope, token and deadline, and subscribes to this worker's
 * data. The request then becomes a stream or a WebSocket, or is refused. */
void subscribing_enter(struct request *request, enum proc worker, struct subscriber_params *params);

#endif
