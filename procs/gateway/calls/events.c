/* events.c - events: publishing, and what a subscription asks for. What becomes of it is
 * subscribers.h's. */
#include "base/error.h"
#include "ipc/command.h"
#include "procs/gateway/calls/handlers.h"
#include "procs/gateway/calls/subscribing.h"
#include "procs/gateway/requests/params.h"
#include "procs/gateway/subscribers/websocket.h"

#define EVENTS_MEMBERS 2

/* ---- publishing ------------------------------------------------------------------------------ */

static bool events_ends_in_star(struct slice topic)
{
    return topic.len > 0 && ((const char *)topic.data)[topic.len - 1] == '*';
}

static bool events_check_topic(struct request *request, struct slice topic)
{
    if (!params_check_key(request, "topic", topic))
        return false;
    if (!events_ends_in_star(topic))
        return true;
    request_refuse(request, REPLY_BAD_REQUEST,
                   "'topic' must not end in '*', which marks a prefix in subscriptions");
    return false;
}

static bool events_check_data(struct request *request, struct slice data)
{
    if (data.len > 0)
        return params_check_value(request, "data", data);
    request_refuse(request, REPLY_BAD_REQUEST,
                   "'data' is missing; it can be any JSON value, even null");
    return false;
}

/* They last for all steps of the request. */
static struct body_member *events_members(struct request *request)
{
    static const struct body_member members[EVENTS_MEMBERS] = {{.name = "topic"}, {.name = "data"}};
    if (request->own == NULL) {
        request->own = h2o_mem_alloc_pool(&request->http->pool, sizeof(members));
        memcpy(request->own, members, sizeof(members));
    }
    return request->own;
}

/* Takes the topic, and the data as the client wrote it. */
static bool events_take(struct request *request, struct slice *topic, struct slice *data)
{
    bool has_topic;
    if (request->call != NULL) {
        const struct body_value *raw = body_find(request->call, "data");
        has_topic = body_text(body_find(request->call, "topic"), topic);
        *data = body_is(raw, BODY_RAW) ? raw->text : slice_of(NULL, 0);
    } else {
        struct body_member *members = events_members(request);
        if (!params_members(request, members, EVENTS_MEMBERS))
            return false;
        has_topic = body_raw_text(members[0].raw, topic);
        *data = members[1].raw;
    }
    if (has_topic)
        return events_check_topic(request, *topic) && events_check_data(request, *data);
    request_refuse(request, REPLY_BAD_REQUEST, "'topic' must be a string");
    return false;
}

/* Nodes that know no date yet, and clusters that know no dated events, go by cluster time. */
static void events_date(const struct request *request, struct command *command)
{
    const struct board *board = request->shared->board;
    if (board_level(board) < command_level(COMMAND_EVENT_PUBLISH_AT) || !board_has_date(board))
        return;
    command->operation = COMMAND_EVENT_PUBLISH_AT;
    command->created_ms = board_date_ms(board);
}

void call_events_publish(struct request *request)
{
    struct command command = {.operation = COMMAND_EVENT_PUBLISH, .scope = request->who.scope};
    if (!events_take(request, &command.key, &command.value))
        return;
    events_date(request, &command);
    write_propose(request, &command);
}

/* ---- what a subscription asks for ------------------------------------------------------------ */

static bool events_narrow_pattern(struct request *request, struct slice *topic)
{
    if (!events_ends_in_star(*topic))
        return params_check_reach(request, "topic", *topic);
    struct slice prefix = slice_of(topic->data, topic->len - 1);
    if (!params_narrow(request, "topic", &prefix))
        return false;
    char *pattern = h2o_mem_alloc_pool(&request->http->pool, prefix.len + 1);
    memcpy(pattern, prefix.data, prefix.len);
    pattern[prefix.len] = '*';
    *topic = slice_of(pattern, prefix.len + 1);
    return true;
}

static bool events_take_pattern(struct request *request, struct slice *topic)
{
    if (!query_find(&request->query, "topic", topic) || topic->len == 0) {
        request_refuse(request, REPLY_BAD_REQUEST,
                       "parameter 'topic' is missing or empty; '*' subscribes to all topics");
        return false;
    }
    if (topic->len <= LIMIT_KEY_BYTES + (events_ends_in_star(*topic) ? 1 : 0))
        return events_narrow_pattern(request, topic);
    request_refuse(request, REPLY_KEY_TOO_LONG, "'topic' is longer than 480 bytes");
    return false;
}

static bool events_take_wish(struct request *request, struct subscriber_wish *wish)
{
    struct slice text;
    wish->from_now = !query_find(&request->query, "after", &text);
    if (!events_take_pattern(request, &wish->topic))
        return false;
    if (wish->from_now || subscribing_parse_after(text, wish))
        return true;
    request_refuse(request, REPLY_BAD_REQUEST,
                   "'after' must be an index such as 42, or a position such as 42-3");
    return false;
}

/* ---- WebSockets ------------------------------------------------------------------------------ */

void call_events_subscribe(struct request *request)
{
    struct subscriber_wish wish = {0};
    bool with_positions;
    if (!subscribing_check_socket(request, "use /events/stream otherwise") ||
        !events_take_wish(request, &wish) || !params_flag(request, "positions", &with_positions))
        return;
    wish.position_end = with_positions ? "}" : NULL;
    request_subscribe(request, PROC_EVENTS, &wish);
}

void call_events_subscribed(struct request *request, struct subscriber *subscriber)
{
    websocket_open(request->http, subscriber);
}

/* ---- streams --------------------------------------------------------------------------------- */

void call_events_stream(struct request *request)
{
    struct subscriber_wish wish = {0};
    if (events_take_wish(request, &wish) && subscribing_take_last(request, true, &wish))
        request_subscribe(request, PROC_EVENTS, &wish);
}

void call_events_streamed(struct request *request, struct subscriber *subscriber)
{
    subscribing_open_stream(request, subscriber);
}
