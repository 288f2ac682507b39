/* admission.c - the token of a request, its right to make this call, and the limits. */
#include "procs/gateway/request/admission.h"

#include "base/clock.h"
#include "procs/gateway/request/answer.h"
#include "shm/pages/metrics.h"

/* ---- the token ---- */

static bool admission_needs_token(const struct request *request)
{
    return request->route->right != ROUTE_ANYBODY &&
           !(request->route->right == ROUTE_ROOT_OR_ADMIN && request->port == HTTP_ADMIN);
}

static bool admission_has_token(struct request *request)
{
    struct slice token = slice_of(NULL, 0);
    const unsigned count = http_count_headers(request->http, "authorization", &token);
    if (count > 0)
        token = auth_token_of_header(token);
    else if (route_takes_query_token(request->route))
        query_find(&request->query, "token", &token);
    if (count > 1 || token.len == 0)
        return false;
    uint8_t *space = signed_token_is_like(token) ? http_alloc(request->http, token.len) : NULL;
    auth_take(&request->shared->auth, token, space, request->token_hash, &request->claims);
    return true;
}

bool admission_take_token(struct request *request)
{
    if (!admission_needs_token(request) || request->outer != NULL)
        return true;
    if (!admission_has_token(request))
        request_refuse_token(request);
    else if (route_has(request->route, ROUTE_APIKEY_IN_QUERY) &&
             http_count_headers(request->http, "authorization", &(struct slice){0}) == 0 &&
             auth_is_root(&request->shared->auth, request->token_hash))
        request_refuse(request, REPLY_AUTHENTICATION_FAILED,
                       "'token' must be an API key; the root token belongs in the header");
    else
        return true;
    return false;
}

bool admission_knows_token(struct request *request)
{
    if (!admission_needs_token(request))
        return true;
    if (request->outer != nullptr && request->outer->is_trusted &&
        request->read.mode == READ_STALE) {
        request->who = request->outer->who;
        return true;
    }
    if (!auth_is_root(&request->shared->auth, request->token_hash))
        return false;
    auth_root(&request->shared->auth, &request->who);
    return true;
}

/* ---- rate limits ---- */

void admission_give_back(struct request *request, unsigned counted)
{
    const uint64_t limit = request->who.requests_per_second;
    if (limit != QUOTA_NONE && counted > 0)
        traffic_give_back(request->shared->traffic, &request->who.scope, limit, counted,
                          clock_boot_ns());
}

static bool admission_pass_token_rate(struct request *request, unsigned calls, unsigned counted)
{
    const uint64_t limit = request->claims.requests_per_second;
    uint64_t wait_ns;
    if (limit == 0)
        return true;
    if (calls > limit) { /* waiting would not help */
        request_refuse(request, REPLY_BATCH_TOO_LARGE,
                       "the request has more calls or keys than the token's requests_per_second");
    } else {
        const enum traffic_verdict verdict = traffic_allow_visitor(
            request->shared->traffic, &request->who.scope, request->claims.visitor, limit,
            calls - counted, clock_boot_ns(), &wait_ns);
        if (verdict == TRAFFIC_UNCOUNTED)
            metric_add(&metrics->token_uncounted_total, 1);
        if (verdict != TRAFFIC_REFUSED)
            return true;
        request_refuse_later(request, "the token has reached its requests_per_second", wait_ns);
    }
    metric_add(&metrics->token_refused_requests_total, 1);
    admission_give_back(request, counted);
    return false;
}

static bool admission_pass_scope_rate(struct request *request, unsigned calls, unsigned counted)
{
    const uint64_t limit = request->who.requests_per_second;
    uint64_t wait_ns;
    if (limit == QUOTA_NONE)
        return true;
    if (calls > limit) /* waiting would not help */
        request_refuse(request, REPLY_BATCH_TOO_LARGE,
                       "the request has more calls or keys than the scope's requests_per_second");
    else if (traffic_allow(request->shared->traffic, &request->who.scope, limit, calls - counted,
                           clock_boot_ns(), &wait_ns))
        return true;
    else
        request_refuse_later(request, "the scope has reached its requests_per_second", wait_ns);
    metric_add(&metrics->quota_refused_requests_total, 1);
    return false;
}

bool admission_pass_scope_limiter(struct request *request, unsigned calls, unsigned counted)
{
    return !admission_needs_token(request) || calls == counted ||
           (admission_pass_token_rate(request, calls, counted) &&
            admission_pass_scope_rate(request, calls, counted));
}

bool admission_pass_limiter(struct request *request, enum rate_class class, unsigned count)
{
    const struct config *config = &request->shared->process->config;
    const struct config_rate *rates[RATE_CLASS_COUNT] = {
        [RATE_VALUES] = &config->rate.values,   [RATE_CACHE] = &config->rate.cache,
        [RATE_ATOMICS] = &config->rate.atomics, [RATE_QUEUES] = &config->rate.queues,
        [RATE_EVENTS] = &config->rate.events,   [RATE_SYSTEM] = &config->rate.system};
    const struct config_rate *rate = rates[class];
    const struct rate_limit limit = {rate->limit, rate->burst};
    uint64_t wait_ns = 0;
    if (limit.per_second == 0 ||
        rate_allow(request->shared->rate, class, &limit, count, clock_boot_ns(), &wait_ns))
        return true;
    if (count > 1 && count > limit.burst) { /* waiting would not help */
        request_refuse(
            request, REPLY_BATCH_TOO_LARGE,
            "the request has more calls or keys of one kind than the burst of its rate limit");
        return false;
    }
    metrics_count_refusal(METRICS_BOUND_RATE_LIMITERS);
    request_refuse_later(request, "rate limit reached for this kind of request", wait_ns);
    return false;
}

/* ---- rights ---- */

static unsigned admission_needed_rights(enum route_right right)
{
    switch (right) {
    case ROUTE_MAY_READ:
        return TOKEN_READ;
    case ROUTE_MAY_WRITE:
        return TOKEN_WRITE;
    case ROUTE_MAY_TAKE:
        return TOKEN_READ | TOKEN_WRITE;
    case ROUTE_MAY_PUBLISH:
        return TOKEN_PUBLISH;
    case ROUTE_MAY_SUBSCRIBE:
        return TOKEN_SUBSCRIBE;
    default:
        return 0;
    }
}

bool admission_check_rights(struct request *request, unsigned rights)
{
    const unsigned missing = rights & ~request->who.rights;
    if (missing != 0)
        request_refuse_about(request, REPLY_FORBIDDEN,
                             request->who.is_short_lived ? "this token lacks the right '"
                                                         : "this API key lacks the right '",
                             slice_text(token_right_name(missing)), "'");
    return missing == 0;
}

static bool admission_check_route(struct request *request)
{
    const struct identity *who = &request->who;
    const enum route_right right = request->route->right;
    bool is_for_root =
        right == ROUTE_ROOT || (right == ROUTE_ROOT_OR_ADMIN && admission_needs_token(request));
    if (is_for_root && !who->is_root)
        request_refuse(request, REPLY_FORBIDDEN, "this call needs the root token");
    else if ((right == ROUTE_APIKEY || right == ROUTE_MAIN_KEY) && who->is_short_lived)
        request_refuse(request, REPLY_FORBIDDEN,
                       "this call needs an API key, not a short-lived token");
    else if (right == ROUTE_APIKEY && who->is_root)
        request_refuse(request, REPLY_FORBIDDEN, "this call needs an API key, not the root token");
    else if (right == ROUTE_MAIN_KEY && (who->is_root || who->is_alias))
        request_refuse(request, REPLY_FORBIDDEN, "this call needs an API key that is not an alias");
    else
        return admission_check_rights(request, admission_needed_rights(right));
    return false;
}

void admission_decide(struct request *request)
{
    if (!admission_check_route(request))
        return;
    request->verdict = REQUEST_ADMITTED;
    if (request->is_counted)
        return;
    request->is_counted = true; /* only once, even if the phases start again */
    if (admission_pass_scope_limiter(request, 1, 0) &&
        request->route->rate_class != ROUTE_UNLIMITED)
        admission_pass_limiter(request, (enum rate_class)request->route->rate_class, 1);
}
