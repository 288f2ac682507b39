/* download.h - saves a large response in a file (output.h). A terminal on stderr shows the
 * progress. */
#ifndef INSI_INSIC_NET_DOWNLOAD_H
#define INSI_INSIC_NET_DOWNLOAD_H

#include <sys/types.h>

#include "insic/net/client.h"

struct download_params {
    const char *path, *query; /* "/blob/get", and "?key=a" or "" */
    const char *type;         /* the Content-Type of a good response; "": any */
    const char *file;         /* "-": stdout; NULL: only check_bytes gets the content */
    mode_t mode;
    bool may_be_gone;              /* if set, a 404 is E_CONFLICT, and not reported */
    uint64_t begin_ms, silence_ms; /* time limits: until the response begins, between bytes */
    /* Checks of the content, which may be NULL: for each piece, and after the last one. They return
     * 0, or an error that they have reported. E_TRUNCATED from check_end is reported here. */
    int (*check_bytes)(void *arg, const struct target *from, struct slice bytes);
    int (*check_end)(void *arg);
    void *arg;
};

/* Asks one server after the other, until one sends the content or refuses for good. Returns 0 with
 * the size in *bytes, or an error like client_call after reporting it. */
int download_save(struct client *client, const struct download_params *params, uint64_t *bytes);

#endif
