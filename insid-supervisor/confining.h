/* confining.h - insid's part of the setting confine: it decides how each worker is confined
 * (base/confine/confine.h), and reports what is in force. */
#ifndef INSI_SUPERVISOR_CONFINING_H
#define INSI_SUPERVISOR_CONFINING_H

#include "base/buf.h"
#include "insid-supervisor/child.h"

struct confining {
    bool is_known;              /* false until the first confined worker starts */
    struct confinement offered; /* what the system offers */
};

/* Call before child_start: sets child->is_confined and child->confinement by the current setting.
 * The first confined worker probes the system, and logs the result. Returns E_IO with errno. */
int confining_prepare(struct confining *confining, struct child *child, const struct node *node,
                      const struct config_file *file);

/* Appends a paragraph for insid ctl status, unless no worker is or should be confined. */
void confining_print(struct buf *out, const struct confining *confining,
                     const struct child *children, unsigned count, const struct node *node,
                     const struct config_file *file);

#endif
