/* terminal.h - keeps control characters in untrusted text from reaching a terminal.
 *
 * A terminal obeys them, so a key or a value could hide lines, or fill the clipboard. Streams that
 * lead to a terminal therefore show them as JSON does, "\u001b", and bytes that are not UTF-8 as
 * '?'. Tabs and line breaks pass, except in names. Pipes and files get every byte.
 */
#ifndef INSI_INSIC_TEXT_TERMINAL_H
#define INSI_INSIC_TEXT_TERMINAL_H

#include <stdio.h>

#include "base/slice.h"

/* Whether a character in UTF-8 is one that terminals obey. */
bool terminal_is_control(struct slice character);

/* A new unbuffered stream that filters what it writes to fd. fclose leaves fd open. */
FILE *terminal_open(int fd);

/* Replaces stdout and stderr by such streams, if they are terminals. Call it before any output. */
void terminal_guard(void);

/* Whether terminal_guard has found that this stream leads to a terminal. */
bool terminal_is_guarded(const FILE *out);

/* Prints a name, such as a key or a topic, to stdout or stderr. A terminal gets no tab or line
 * break of it either, so that it cannot pose as another column or line. */
void terminal_print_name(FILE *out, struct slice name);

/* Writes past the filter, for insic's own colours and cursor movements. It also waits for a
 * descriptor that another program has made non-blocking. Returns E_IO with errno. */
int terminal_write_raw(int fd, struct slice bytes);

#endif
