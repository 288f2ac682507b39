/* subscription.c - follows a topic, and prints its events. */
#include "insic/net/subscription.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "base/error.h"
#include "insic/net/following.h"
#include "insic/net/url.h"
#include "insic/text/json_text.h"
#include "insic/text/json_tree.h"
#include "insic/text/print.h"
#include "insic/text/value.h"

#define SUBSCRIPTION_QUERY_BYTES_MAX (8u << 20) /* 16 of the longest arguments, with escapes */

struct subscription {
    struct following following; /* its position may be ahead of `printed` */
    struct position printed;    /* events up to here were printed, or not asked for */
    bool has_after;             /* the query has "after" */
};

static void subscription_printed(struct subscription *subscription, struct position position)
{
    subscription->printed = position;
    subscription->following.has_moved = true;
    following_reach(&subscription->following, position);
}

/* Prints a string with `print`, and any other JSON unchanged on one line. */
static void subscription_print_value(struct slice value, void (*print)(FILE *, const json_t *))
{
    struct buf text;
    json_t *string = NULL;
    if (json_text_is_string(value))
        string = json_tree_read(value, nullptr);
    if (string) {
        print(stdout, string);
        json_decref(string);
        return;
    }
    buf_init(&text, value.len);
    CHECK(json_text_compact(&text, value) == 0);
    fwrite(text.data, 1, text.len, stdout);
    buf_fini(&text);
}

static int subscription_print_data(struct slice frame, struct slice data)
{
    struct slice encoding;
    if (!json_text_member(frame, "encoding", &encoding)) {
        subscription_print_value(data, print_json_value);
        return 0;
    }
    json_t *event = json_tree_read(frame, nullptr);
    int error = event && value_decode(event) ? 0 : client_refuse_answer();
    if (error == 0)
        print_json_value(stdout, json_object_get(event, "data"));
    json_decref(event);
    return error;
}

static int subscription_take_gap(struct subscription *subscription, struct slice frame,
                                 struct slice gap)
{
    struct slice from_text, to_text, mark;
    uint64_t from, to;
    if (!json_text_member(gap, "from", &from_text) || !json_text_u64(from_text, &from) ||
        !json_text_member(gap, "to", &to_text) || !json_text_u64(to_text, &to))
        return client_refuse_answer();
    bool is_rewound = json_text_member(frame, "rewound", &mark);
    if (to <= subscription->printed.index && !is_rewound)
        return 0;
    if (subscription->following.client->options->json)
        print_json_line(stdout, frame);
    if (is_rewound)
        print_error("Gap",
                    "the log ends at index %" PRIu64
                    ", before the position of this subscription; the cluster was probably set up "
                    "again, and new events follow",
                    to);
    else
        print_error("Gap", "events with index %" PRIu64 " to %" PRIu64 " are no longer retained",
                    from, to);
    subscription_printed(subscription, position_at(to));
    return 0;
}

/* An event names its position only if that is not its index. */
static bool subscription_position_of(struct slice frame, struct position *out)
{
    struct slice text;
    *out = position_at(0);
    if (!json_text_member(frame, "position", &text))
        return json_text_member(frame, "index", &text) && json_text_u64(text, &out->index);
    return json_text_is_string(text) && text.len >= 2 &&
           position_parse(slice_of((const char *)text.data + 1, text.len - 2), out);
}

static int subscription_take_frame(struct subscription *subscription, struct slice frame)
{
    struct slice gap, topic, data;
    struct position position;
    if (json_text_member(frame, "gap", &gap))
        return subscription_take_gap(subscription, frame, gap);
    if (!json_text_member(frame, "topic", &topic) || !json_text_member(frame, "data", &data) ||
        !subscription_position_of(frame, &position))
        return client_refuse_answer();
    if (!position_is_before(subscription->printed, position))
        return 0;
    if (subscription->following.client->options->json) {
        print_json_line(stdout, frame);
    } else {
        fputs("Received event on topic '", stdout);
        subscription_print_value(topic, print_json_name);
        fputs("': ", stdout);
        int error = subscription_print_data(frame, data);
        if (error != 0)
            return error;
        putchar('\n');
    }
    subscription_printed(subscription, position);
    return 0;
}

static int subscription_on_event(void *arg, const struct sse_event *event)
{
    struct subscription *subscription = arg;
    struct position position;
    if (event->has_data && slice_equal(event->type, slice_text("message")))
        return subscription_take_frame(subscription, event->data);
    if (!event->has_data && position_parse(event->id, &position))
        following_reach(&subscription->following, position);
    return 0;
}

static void subscription_on_return(void *arg)
{
    const struct subscription *subscription = arg;
    if (!subscription->following.resumes && !subscription->has_after)
        print_error("Gap", "events may be missing from the time without a connection");
}

int subscription_follow(struct client *client, const char *const *topics, unsigned count,
                        const struct position *after)
{
    struct subscription subscription = {.following = {.client = client,
                                                      .path = CLIENT_API "/events/stream",
                                                      .on_event = subscription_on_event,
                                                      .on_return = subscription_on_return,
                                                      .arg = &subscription}};
    struct buf query;
    buf_init(&query, SUBSCRIPTION_QUERY_BYTES_MAX);
    for (unsigned i = 0; i < count; i++)
        url_add_text(&query, "topic", topics[i]);
    url_add_text(&query, "rewind", "true");
    if (after) {
        char text[POSITION_TEXT_BYTES];
        url_add_text(&query, "after", position_format(*after, text));
        subscription.printed = *after;
        subscription.has_after = true;
    }
    CHECK(buf_append_byte(&query, '\0') == 0);
    subscription.following.query = (const char *)query.data;
    int error = following_run(&subscription.following);
    buf_fini(&query);
    return error;
}
