/* http_sweep.h - HTTP/1 connections that take too long, or are to be let go at the end.
 *
 * Nothing here frees anything: a connection that has to go is shut down, and h2o finds it closed.
 */
#ifndef INSI_GATEWAY_HTTP_SWEEP_H
#define INSI_GATEWAY_HTTP_SWEEP_H

#include <stdbool.h>

#include <h2o.h>

struct http;

/* Requests that arrive too slowly, answers that are taken too slowly. */
void http_sweep(struct http *http);

/* Connections without a request. */
void http_let_go(struct http *http);

#endif
