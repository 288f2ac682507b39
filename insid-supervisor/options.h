/* options.h - the command line of insid. */
#ifndef INSI_SUPERVISOR_OPTIONS_H
#define INSI_SUPERVISOR_OPTIONS_H

#include <stdint.h>

#define OPTIONS_TRY "Try 'insid --help'."

enum insid_mode {
    INSID_HOST,         /* run every node of the file */
    INSID_AS,           /* run one node */
    INSID_NEW_CONFIG,   /* write a configuration */
    INSID_NEW_SECRETS,  /* write files with secrets */
    INSID_NEW_CLUSTER,  /* write the files of all machines */
    INSID_RENEW_CERTS,  /* renew their certificates, and add machines */
    INSID_CHECK_CONFIG, /* check a configuration */
    INSID_CTL,          /* send a request to a running node's supervisor */
    INSID_PARSE_TIME,   /* print a time as a number, for insi-offsite */
    INSID_VERSION,
    INSID_HELP
};

struct insid_options {
    enum insid_mode mode;
    const char *config;                      /* path */
    bool config_found;                       /* in the system's folder, set by main.c */
    bool config_given;                       /* --config was given */
    const char *node;                        /* --as; NULL if not given */
    bool inits;                              /* --init */
    bool founds;                             /* --found */
    bool founds_anew;                        /* --found-anew */
    char *restores;                          /* --restore; NULL if not given */
    char *rescues, *before;                  /* --rescue, --before; NULL if not given */
    bool replaces_cluster;                   /* --replace-cluster */
    bool exits;                              /* --exit */
    bool only_if_new;                        /* --if-new */
    bool diagnoses;                          /* --diagnose */
    char *resolves;                          /* --resolve; NULL if not given */
    const char *new_config;                  /* --new-cfg */
    const char *new_secrets;                 /* --new-secrets */
    const char *folder;                      /* --new-cluster or --renew-certs */
    const char *hosts, *admin_hosts, *names; /* lists with commas; NULL if not given */
    uint64_t time_ms;                        /* --parse-time */
    const char *ctl;    /* with ctl: "status", "reload", "restart", "scrub" or "stop" */
    const char *worker; /* with ctl restart: the worker */
};

/* Returns 0, or E_USAGE after printing the error to stderr. */
int options_parse(struct insid_options *options, int argc, char **argv);
void options_print_help(void);

#endif
