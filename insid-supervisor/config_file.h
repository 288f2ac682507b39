/* config_file.h - reads the configuration file for insid and passes it to the workers. */
#ifndef INSI_SUPERVISOR_CONFIG_FILE_H
#define INSI_SUPERVISOR_CONFIG_FILE_H

#include "insid-supervisor/certificates.h"

struct config_file {
    const char *path;
    struct config_reading reading; /* how to read it again */
    /* A pipe can be read only once, so this memfd keeps its bytes; 0: the file is a regular one. */
    int pipe_fd;
    char *text; /* for workers: see config_print; contains secrets and keys */
    size_t len;
    struct config config;
    struct certificates_end certificates;
};

/* Reads and parses the file, and reports every error. It may be a pipe, or "-" for stdin. Returns
 * E_IO with errno, or E_INVALID. Free with config_file_fini. */
int config_file_read(struct config_file *file, const char *path,
                     const struct config_reading *reading, config_error_fn *report, void *arg);

/* The same, as the node that choose returns: an id that outlives the file, or NULL. choose gets the
 * ids of the file's nodes, as from config_find_places. */
typedef const char *config_file_choose_fn(const struct config *places);
int config_file_read_as(struct config_file *file, const char *path,
                        const struct config_reading *reading, config_file_choose_fn *choose,
                        config_error_fn *report, void *arg);

/* Like config_file_read, for a file that was read before. A pipe gives the same text as then. */
int config_file_read_again(struct config_file *fresh, const struct config_file *file,
                           config_error_fn *report, void *arg);

/* Makes a copy of the configuration that the workers have, without reading any file. */
void config_file_copy(struct config_file *copy, const struct config_file *file);

/* Takes over the text for workers, the tls section and confine, and frees fresh. The other settings
 * of file->config stay: those that the supervisor itself uses cannot change while it runs. */
void config_file_adopt(struct config_file *file, struct config_file *fresh);

/* Prints an error of config_file_read to stderr. */
void config_file_to_stderr(const char *message, void *arg);

/* Loads and checks the certificates and keys, and adds them to the text for workers. So a worker
 * that restarts later uses what was checked, whatever has happened to the files. Returns E_INVALID
 * after reporting the errors. used: as for certificates_load. */
int config_file_load_certificates(struct config_file *file, const struct config *used,
                                  certificates_report_fn *report, void *arg);

/* Logs the notes of the configuration. */
void config_file_log_notes(const struct config_file *file);

/* Reads a file that config_file_read refuses, as far as config_find_places can. Returns E_IO. */
int config_file_find_places(struct config_file *file, const char *path);

void config_file_fini(struct config_file *file);

/* Returns a sealed memfd with the text, for workers to inherit; -1 with errno. */
int config_file_share(const struct config_file *file);
int config_file_share_without_secrets(const struct config_file *file);

/* Writes a new configuration to a new file (mode 0600), to a pipe or terminal, or to stdout if the
 * name leads there. It never overwrites a file. Returns E_EXISTS or E_IO after printing the
 * error to stderr. */
int config_file_create(const char *path, enum config_template kind);

/* Applies config_template_drop_lease to the file. If that fails, reading the file reports the
 * line. */
void config_file_drop_lease(const char *path);

#endif
