/* print.h - output: results go to stdout, errors and notes to stderr.
 *
 * stdout is buffered, so only print_finish knows whether the results were written. Every command
 * ends with it. On a terminal, both streams hide control characters (terminal.h).
 */
#ifndef INSI_INSIC_TEXT_PRINT_H
#define INSI_INSIC_TEXT_PRINT_H

#include <jansson.h>
#include <stdint.h>
#include <stdio.h>

#include "base/slice.h"

/* "<word>: <text>" and a newline to stderr; the word is red on a terminal. Control characters in
 * the text become '?', because the text may come from a server. A URL loses its user and token. */
void print_error(const char *word, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Makes all later errors and notes begin with this text, such as "queue 'mails': ". No other thread
 * may print meanwhile. */
void print_set_subject(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* Reports "cannot <what> <path>" with errno. Returns E_IO. */
int print_file_error(const char *what, const char *path);

/* The same as print_error, without a word. */
void print_note(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* Shows on a terminal how many things ("keys") are done, each time in the same place. An error, a
 * note or print_progress_end removes it. Without a terminal on stderr these do nothing. */
void print_progress(uint64_t count, const char *things);
void print_progress_bytes(uint64_t done, uint64_t all); /* all: 0 if it is not known */
void print_progress_end(void);

/* Prints untrusted text, with '?' for each control character and each byte that is not UTF-8. */
void print_printable(FILE *out, struct slice text);

/* The bytes of a JSON string, including NUL, or any other JSON in compact form. No newline. */
void print_json_value(FILE *out, const json_t *value);

/* print_json_value for a name: a string is printed by terminal_print_name. */
void print_json_name(FILE *out, const json_t *name);

/* The JSON of a server on one line: line breaks between tokens become spaces. */
void print_json_line(FILE *out, struct slice json);

/* "  <member>: <value>" per member of an object. */
void print_members(FILE *out, const json_t *object);

/* Objects as a table with aligned columns: one column for each member, with its title. Both lists
 * end with NULL. */
void print_table(FILE *out, const json_t *rows, const char *const *members,
                 const char *const *titles);

/* Like print_table, but a column after the first `fixed` ones appears only if a row has text for
 * it. Rows that lack its member get `missing` there, unless that is NULL. */
void print_table_sparse(FILE *out, const json_t *rows, const char *const *members,
                        const char *const *titles, size_t fixed, const char *missing);

/* print_table without the line of titles, and with `missing` as above. */
void print_rows(FILE *out, const json_t *rows, const char *const *members,
                const char *const *titles, const char *missing);

/* Whether stdout is a pipe or socket whose reader has gone. */
bool print_reader_is_gone(void);

/* Whether writing to stdout has failed, so that fetching more is pointless. */
bool print_failed(void);

/* Flushes stdout. Returns E_IO after reporting a failure; it is silent if the reader has gone. It
 * reports each failure once. */
int print_finish(void);

/* For commands that print until Ctrl-C or SIGTERM: both end insic with status 0. */
void print_end_on_signals(void);

#endif
