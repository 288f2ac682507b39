/* sides.h - the two sides of a copy, and what it counts.
 *
 * The source is a rescue node, whose data stands still, so its pages fit together. The target
 * serves other clients meanwhile. Functions return 0, or an error after reporting it. */
#ifndef INSI_INSIC_COPY_SIDES_H
#define INSI_INSIC_COPY_SIDES_H

#include "base/model/token.h"
#include "insic/net/client.h"

#define COPY_SCOPE_BYTES (2 * SCOPE_BYTES + 1)
#define COPY_KEY_NAME "insic copy" /* the name of the API key with which a side reaches its scope */

struct copy_side {
    struct client *client; /* its token opens the scope after copy_side_enter */
    char root[TARGET_TOKEN_BYTES];
    char scope[COPY_SCOPE_BYTES];     /* "": a dry run has no scope yet, which counts as empty */
    char key_id[TOKEN_ID_TEXT_BYTES]; /* "": it has made no API key */
};

enum copy_kind {
    COPY_VALUES,
    COPY_COUNTERS,
    COPY_BLOBS,
    COPY_QUEUES,
    COPY_JOBS,
    COPY_CACHE,
    COPY_API_KEYS,
    COPY_KINDS
};

struct copy_count {
    uint64_t copied, overwritten;
    uint64_t kept; /* the target has its own, or an earlier run has copied it */
};

enum copy_subject { COPY_OF_KEYS, COPY_OF_QUEUE, COPY_OF_TENANT };
/* What happens to a key that differs. */
enum copy_outcome { COPY_KEPT, COPY_OVERWRITTEN, COPY_OUTCOMES };

struct copy {
    /* Set by the command, with everything else zeroed. */
    enum copy_subject subject;
    json_int_t overwrite_before; /* 0: nothing is overwritten */
    bool is_undo;
    bool is_dry;
    bool is_plan;      /* a dry run that a question follows */
    bool is_confirmed; /* the run after that question */

    bool is_json;
    bool is_again; /* the copy replaces a queue's cursor of another point */
    struct copy_side source, target;
    json_int_t before;       /* the source has the writes below this index */
    uint64_t date_ms;        /* the date at which the source's time stands */
    json_int_t target_index; /* the last write of the target, when the copy began */
    json_t *new_queues;      /* an object: those that were created before their jobs are copied */
    size_t taken_bytes;      /* the target is known to take a body of this size */
    struct copy_count counts[COPY_KINDS];
    uint64_t differing[COPY_OUTCOMES]; /* keys, by their outcome */
    uint64_t differing_queues;         /* queues that keep other settings */
    bool has_other_limits;             /* the new scope keeps limits that differ */
    bool lacks_batches;                /* the tenant has batches, which are never copied */
    uint64_t cache_left_out;
    uint64_t plain_parts;        /* copied jobs that were parts or parents of batches */
    uint64_t reverted_schedules; /* overwritten values of the libraries' schedules */
};

extern const char *const copy_kind_names[COPY_KINDS];

const char *copy_verb(const struct copy *copy); /* "copy" or "undo" */

/* Asks for the index of the cluster's last write. */
int copy_ask_last_index(struct client *client, json_int_t *out);

/* Checks that only the source is a rescue node. Call copy_close in every case. */
int copy_open(struct copy *copy, struct client *source, struct client *target);
void copy_close(struct copy *copy); /* revokes the API keys of the sides */

/* Finds the scope of an id or a scope; name NULL: root's. out is "" if there is none. *out_limits
 * gets its limits, or NULL; the caller decrefs them. out_limits may be NULL. */
int copy_find_scope(const struct copy_side *side, const char *name, char out[COPY_SCOPE_BYTES],
                    json_t **out_limits);

/* *out is the first row of the side's API keys whose member has this text, or NULL. The caller
 * decrefs it. */
int copy_find_api_key(const struct copy_side *side, const char *member, const char *text,
                      json_t **out);

/* Gives the client an API key for side->scope. */
int copy_side_enter(struct copy_side *side, bool writes);

/* A call with the root token. out may be NULL. */
int copy_call_as_root(const struct copy_side *side, struct call call, json_t **out);

/* Reports why a call with `refusal` has failed, and returns the error. */
int copy_report(const struct copy_side *side, int error, const char *what, const char *name);

void copy_show_progress(const struct copy *copy, enum copy_kind kind);

/* Members of a row. They are "" or 0 if it lacks them. */
const char *copy_text(const json_t *row, const char *member);
json_int_t copy_number(const json_t *row, const char *member);
uint64_t copy_date_ms(const json_t *row, const char *member);

/* What is left by now of a member's seconds, which count from the source's time. */
uint64_t copy_remaining_ms(const struct copy *copy, const json_t *row, const char *member);

/* About the size of a row in a request. */
size_t copy_row_bytes(const json_t *row);

/* A new object with those of these members that the row has. The list ends with NULL. */
json_t *copy_members(const json_t *row, const char *const *members);
/* Whether two rows agree in these members. */
bool copy_members_equal(const json_t *row, const json_t *other, const char *const *members);

/* ---- lists ---- */

struct copy_list { /* holds one page at a time */
    struct client *client;
    struct call call;
    char *query, *after;
    json_t *page;
    size_t place;
    bool has_more;
};

/* query: from URL_QUERY; the list frees it. */
void copy_list_open(struct copy_list *list, const struct copy_side *side, const char *path,
                    char *query);
void copy_list_close(struct copy_list *list);

/* *out is the next row, which lasts until the next call, or NULL at the end. */
int copy_list_next(struct copy_list *list, json_t **out);

/* The same for the row with this key; NULL: there is none. Keys must be asked for in order. */
int copy_list_find(struct copy_list *list, const char *key, json_t **out);

#endif
