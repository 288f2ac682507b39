/* ctl.h - `insid ctl`: sends a request to the supervisor of a node on this machine (control.h). */
#ifndef INSI_SUPERVISOR_CTL_H
#define INSI_SUPERVISOR_CTL_H

#include "base/config/config.h"

/* A line of a successful answer that begins with this goes to stderr, since scripts read stdout. */
#define CTL_WARNING "warning: "

struct ctl_request {
    const struct config *config;
    const char *config_name; /* for messages */
    const char *node;        /* NULL: the only node of the configuration that is running here */
    const char *what;        /* "status", "reload", "restart", "scrub", "stop" */
    const char *worker;      /* for "restart" */
};

/* Sends the request, waits for the answer and prints it. After printing an error to stderr, returns
 * E_USAGE if the caller must choose a node, and another code for any other error. */
int ctl_run(const struct ctl_request *request);

#endif
