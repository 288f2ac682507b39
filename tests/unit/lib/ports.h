/* ports.h - finds free TCP ports on the loopback. */
#ifndef INSI_TESTS_UNIT_LIB_PORTS_H
#define INSI_TESTS_UNIT_LIB_PORTS_H

/* keep: the socket stays open, so that no other process gets the port before the test ends. The
 * test must then listen with SO_REUSEADDR. */
unsigned port_find(bool keep);

#endif
