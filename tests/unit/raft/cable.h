/* cable.h - a TCP connection between two nodes whose bytes pass when the test says so. */
#ifndef INSI_TESTS_UNIT_RAFT_CABLE_H
#define INSI_TESTS_UNIT_RAFT_CABLE_H

#include "base/buf.h"

struct cable {
    int listener;        /* for the node that dials */
    int dialer, dialed;  /* -1: closed */
    struct buf to, from; /* bytes on their way to the dialed node, and from it */
};

unsigned cable_init(struct cable *cable); /* its port */
void cable_fini(struct cable *cable);
/* Waits for the node that dials, and connects it to this port once a node listens there. */
void cable_accept(struct cable *cable);
void cable_lead_to(struct cable *cable, unsigned port);
/* Ends the connection at both ends, with a reset or in order. The cable can accept another one. */
void cable_cut(struct cable *cable, bool resets);

/* Takes what either end has sent. */
void cable_take(struct cable *cable);
void cable_pass_to(struct cable *cable, size_t bytes); /* at most as many as there are */
void cable_pass_from(struct cable *cable, size_t bytes);
/* The first TLS record on its way to the dialed node, with its head; 0: it is not complete. */
size_t cable_record(const struct cable *cable);

#endif
