/* options.c - the command line of insid. */
#include "insid-supervisor/options.h"

#include <getopt.h>
#include <stdio.h>
#include <string.h>

#include "base/backup/rescue.h"
#include "base/config/config.h"
#include "base/date.h"
#include "base/error.h"

enum {
    OPTION_HOST = 1,
    OPTION_AS,
    OPTION_CONFIG,
    OPTION_INIT,
    OPTION_NEW,
    OPTION_NEW_SECRETS,
    OPTION_NEW_CLUSTER,
    OPTION_RENEW_CERTS,
    OPTION_HOSTS,
    OPTION_ADMIN_HOSTS,
    OPTION_NAMES,
    OPTION_CHECK,
    OPTION_PARSE_TIME,
    OPTION_VERSION,
    OPTION_FOUND,
    OPTION_FOUND_ANEW,
    OPTION_RESTORE,
    OPTION_RESCUE,
    OPTION_BEFORE,
    OPTION_REPLACE,
    OPTION_DIAGNOSE,
    OPTION_RESOLVE,
    OPTION_IF_NEW,
    OPTION_EXIT
};

static const struct option options_long[] = {
    {"host", no_argument, NULL, OPTION_HOST},
    {"as", required_argument, NULL, OPTION_AS},
    {"found", no_argument, NULL, OPTION_FOUND},
    {"found-anew", no_argument, NULL, OPTION_FOUND_ANEW},
    {"restore", required_argument, NULL, OPTION_RESTORE},
    {"rescue", required_argument, NULL, OPTION_RESCUE},
    {"before", required_argument, NULL, OPTION_BEFORE},
    {"replace-cluster", no_argument, NULL, OPTION_REPLACE},
    {"if-new", no_argument, NULL, OPTION_IF_NEW},
    {"exit", no_argument, NULL, OPTION_EXIT},
    {"diagnose", no_argument, NULL, OPTION_DIAGNOSE},
    {"resolve", required_argument, NULL, OPTION_RESOLVE},
    {"config", required_argument, NULL, OPTION_CONFIG},
    {"new-cfg", required_argument, NULL, OPTION_NEW},
    {"new-secrets", required_argument, NULL, OPTION_NEW_SECRETS},
    {"new-cluster", required_argument, NULL, OPTION_NEW_CLUSTER},
    {"renew-certs", required_argument, NULL, OPTION_RENEW_CERTS},
    {"hosts", required_argument, NULL, OPTION_HOSTS},
    {"admin-hosts", required_argument, NULL, OPTION_ADMIN_HOSTS},
    {"names", required_argument, NULL, OPTION_NAMES},
    {"init", no_argument, NULL, OPTION_INIT},
    {"check-config", no_argument, NULL, OPTION_CHECK},
    {"parse-time", required_argument, NULL, OPTION_PARSE_TIME},
    {"version", no_argument, NULL, OPTION_VERSION},
    {"help", no_argument, NULL, 'h'},
    {NULL, 0, NULL, 0}};

static const char options_help[] =
    "insid - the INSI server\n"
    "\n"
    "Run:\n"
    "  insid --host [--config FILE]            run all nodes of FILE on this machine\n"
    "  insid --as NODE [--config FILE]         run one node of FILE\n"
    "  insid --init [--config FILE]            run a single node. If there is no FILE, create\n"
    "                                          it with new secrets: the node serves on port\n"
    "                                          8443 of all addresses, with its data in ./node0\n"
    "\n"
    "Control a running node:\n"
    "  insid ctl status [--as NODE]            show the processes of a running node\n"
    "  insid ctl restart WORKER [--as NODE]    restart a worker and wait until it is ready\n"
    "  insid ctl reload [--as NODE]            reload the configuration and list its errors\n"
    "  insid ctl scrub [--as NODE]             check a node's data now, and repair damage\n"
    "  insid ctl stop [--as NODE]              stop a node and wait until it has exited\n"
    "\n"
    "Set up:\n"
    "  insid --new-cluster FOLDER --hosts HOST,... [--admin-hosts HOST,...] [--names NAME,...]\n"
    "                                          write the configuration, keys and certificates\n"
    "                                          for each machine of a new cluster into FOLDER.\n"
    "                                          A HOST is a DNS name or an IP address\n"
    "      --admin-hosts HOST,...              for each host, the internal address that serves\n"
    "                                          its metrics without a token (else 127.0.0.1)\n"
    "      --names NAME,...                    further names in every certificate, such as\n"
    "                                          that of a load balancer\n"
    "  insid --renew-certs FOLDER [--hosts HOST,... [--admin-hosts HOST,...]]\n"
    "                                          renew each server.crt in FOLDER for a year, and\n"
    "                                          add a node for each HOST that is new\n"
    "  insid --new-cfg FILE                    write a commented configuration with new\n"
    "                                          secrets (mode 0600; - for stdout)\n"
    "  insid --new-secrets FOLDER              write the files instance-secret and\n"
    "                                          root-prefix into FOLDER, unless they exist\n"
    "  insid --check-config [--as NODE] [--config FILE]\n"
    "                                          check a configuration and list its errors;\n"
    "                                          with --as, also check its addresses here\n"
    "  insid --as NODE --found [--config FILE] run one node, which founds a new cluster\n"
    "                                          without waiting for all nodes of FILE,\n"
    "                                          unless a node that answers has data\n"
    "  insid --version\n"
    "  insid --help\n"
    "\n"
    "Repair a node that does not start:\n"
    "  insid --as NODE --diagnose [--config FILE]\n"
    "                                          explain why a node does not start, and list\n"
    "                                          its choices. Status 0: nothing is in the way\n"
    "  insid --as NODE --resolve CHOICE [--config FILE]\n"
    "                                          carry out a choice on a stopped node:\n"
    "                                          --diagnose lists those that fit. Old files\n"
    "                                          move aside\n"
    "\n"
    "Recover from a mistake or a disaster:\n"
    "  insid --as NODE --rescue FOLDER --before INDEX|TIME [--exit] [--config FILE]\n"
    "  insid --as NODE --rescue ARCHIVE [--before INDEX|TIME] [--exit] [--config FILE]\n"
    "  insid --as NODE --rescue BACKUP [--exit] [--config FILE]\n"
    "                                          open a past state from another node's history,\n"
    "                                          an archive or a backup, on a node whose time\n"
    "                                          stands still. TIME: 2027-01-31T09:30:00Z\n"
    "  insid --as NODE --found-anew [--config FILE]\n"
    "                                          most nodes are lost for good: run one that is\n"
    "                                          left. It begins a new cluster with all its data\n"
    "  insid --as NODE --restore BACKUP [--exit] [--config FILE]\n"
    "                                          begin a new cluster with the data of a backup\n"
    "                                          (- for stdin); the node's folder must be empty.\n"
    "                                          With --exit, only prepare the folder\n"
    "  insid --as NODE --restore ARCHIVE [--before INDEX|TIME] [--exit] [--config FILE]\n"
    "                                          the same with a directory of 'insic archive'\n"
    "      --if-new                            with --restore: only on defaultLeader, and only\n"
    "                                          when all nodes answer and none has data\n"
    "      --replace-cluster                   with --found-anew or --restore: continue even\n"
    "                                          if the other nodes have a leader. Their cluster\n"
    "                                          stops serving, and its newer writes are lost\n"
    "  insid --parse-time TIME                 print a TIME of --before in ms since 1970\n"
    "\n"
    "Without --as, insid runs the node of FILE that has the name of this host.\n"
    "FILE defaults to cluster.yaml in the working directory. If that file does not exist,\n"
    "--host starts a single development node and keeps its data and secrets in ./insi-data;\n"
    "the other commands read " CONFIG_SYSTEM_FILE ".\n"
    "\n"
    "SIGTERM and SIGINT stop insid within 10 s; SIGHUP makes it reload the configuration.\n"
    "Exit status: 0 stopped on request, 1 failure, 2 wrong usage or invalid configuration.\n";

void options_print_help(void)
{
    fputs(options_help, stdout);
}

static int options_refuse(const char *what)
{
    fprintf(stderr, "insid: %s. %s\n", what, OPTIONS_TRY);
    return E_USAGE;
}

static bool options_set_mode(struct insid_options *options, bool *chosen, enum insid_mode mode)
{
    bool first = !*chosen || options->mode == mode;
    options->mode = mode;
    *chosen = true;
    return first;
}

static int options_take_time(struct insid_options *options, const char *text, int argc)
{
    options->mode = INSID_PARSE_TIME;
    if (argc > 3 || optind < argc || date_parse(text, &options->time_ms) != 0)
        return options_refuse("--parse-time takes only a time with its zone, such as "
                              "2027-01-31T10:30:00+01:00");
    return 0;
}

static int options_finish_rescue(const struct insid_options *options)
{
    struct rescue_point point;
    if (options->before && rescue_point_parse(&point, options->before) != 0) {
        char what[256];
        snprintf(what, sizeof(what), "--before %s", rescue_point_explain(options->before));
        return options_refuse(what);
    }
    if (!options->rescues)
        return options->before && !options->restores
                   ? options_refuse("--before requires --rescue or --restore")
                   : 0;
    if (options->mode != INSID_AS || options->inits)
        return options_refuse("--rescue requires --as NODE");
    if (options->founds || options->founds_anew || options->restores)
        return options_refuse(
            "--rescue cannot be combined with --found, --found-anew or --restore");
    if (strcmp(options->rescues, "-") == 0 && strcmp(options->config, "-") == 0)
        return options_refuse("--rescue and --config cannot both read stdin");
    return 0;
}

/* getopt would keep only the last list, and so lose hosts. */
static int options_take_list(const char **list, const char *text)
{
    if (*list)
        return options_refuse("give --hosts, --admin-hosts and --names once each, with commas "
                              "between their items");
    *list = text;
    return 0;
}

static int options_finish_folder(const struct insid_options *options)
{
    const bool is_new = options->mode == INSID_NEW_CLUSTER;
    if (options->names && !is_new)
        return options_refuse("--names requires --new-cluster");
    if (!is_new && options->mode != INSID_RENEW_CERTS)
        return options->hosts || options->admin_hosts
                   ? options_refuse("--hosts and --admin-hosts require --new-cluster or "
                                    "--renew-certs")
                   : 0;
    if (!options->hosts && is_new)
        return options_refuse("--new-cluster requires --hosts HOST,HOST,HOST");
    if (!options->hosts && options->admin_hosts)
        return options_refuse("--admin-hosts requires --hosts");
    if (options->config_given)
        return options_refuse("--new-cluster and --renew-certs cannot be combined with --config");
    if (!options->folder[0] || options->folder[0] == '-')
        return options_refuse("the FOLDER must directly follow --new-cluster or --renew-certs");
    return 0;
}

static int options_finish(const struct insid_options *options)
{
    int ways = options->founds + options->founds_anew + (options->restores != NULL);
    int offline = options->diagnoses + (options->resolves != NULL);
    if (offline > 0 &&
        (options->mode != INSID_AS || options->inits || options->rescues || offline + ways > 1))
        return options_refuse("--diagnose and --resolve go only with --as and --config");
    if (ways > 0 && options->mode != INSID_AS)
        return options_refuse("--found, --found-anew and --restore require --as NODE");
    if (ways > 1)
        return options_refuse("--found, --found-anew and --restore cannot be combined");
    if (options->replaces_cluster && !options->restores && !options->founds_anew)
        return options_refuse("--replace-cluster requires --restore or --found-anew");
    if (options->only_if_new && (!options->restores || options->replaces_cluster))
        return options_refuse("--if-new requires --restore, without --replace-cluster");
    if (options->exits && !options->restores && !options->rescues)
        return options_refuse("--exit requires --restore or --rescue");
    if (options->restores && strcmp(options->restores, "-") == 0 &&
        strcmp(options->config, "-") == 0)
        return options_refuse("--restore and --config cannot both read stdin");
    if (options->mode == INSID_NEW_CONFIG && options->config_given)
        return options_refuse("--new-cfg cannot be combined with --config");
    if (options->mode == INSID_NEW_SECRETS && options->config_given)
        return options_refuse("--new-secrets cannot be combined with --config");
    if (options->inits && strcmp(options->config, "-") == 0)
        return options_refuse("--init cannot read the configuration from stdin");
    int error = options_finish_folder(options);
    return error != 0 ? error : options_finish_rescue(options);
}

#define OPTIONS_CTL_USAGE                                                                          \
    "usage: insid ctl status|restart <worker>|stop|reload|scrub [--as NODE] [--config FILE]"

static int options_refuse_ctl(const char *what, const char *word)
{
    fprintf(stderr, "insid: ctl: %s%s%s\n" OPTIONS_CTL_USAGE "\n", what, word ? ": " : "",
            word ? word : "");
    return E_USAGE;
}

/* Parses the words that follow "ctl". */
static int options_finish_ctl(struct insid_options *options, char **words, int count)
{
    if (count == 0)
        return options_refuse_ctl("missing command", NULL);
    bool restart = strcmp(words[0], "restart") == 0;
    if (!restart && strcmp(words[0], "status") != 0 && strcmp(words[0], "stop") != 0 &&
        strcmp(words[0], "reload") != 0 && strcmp(words[0], "scrub") != 0)
        return options_refuse_ctl("unknown command", words[0]);
    if (restart && count == 1)
        return options_refuse_ctl(
            "restart requires a worker: raft, storage, cacheq, events, gateway or gateway0", NULL);
    if (count > (restart ? 2 : 1))
        return options_refuse_ctl("unexpected argument", words[restart ? 2 : 1]);
    options->ctl = words[0];
    options->worker = restart ? words[1] : NULL;
    return 0;
}

static int options_parse_ctl(struct insid_options *options, int argc, char **argv)
{
    static const struct option known[] = {{"as", required_argument, NULL, OPTION_AS},
                                          {"config", required_argument, NULL, OPTION_CONFIG},
                                          {"help", no_argument, NULL, 'h'},
                                          {NULL, 0, NULL, 0}};
    int option;
    options->mode = INSID_CTL;
    optind = 2;
    while ((option = getopt_long(argc, argv, "h", known, NULL)) != -1) {
        switch (option) {
        case OPTION_AS:
            options->node = optarg;
            break;
        case OPTION_CONFIG:
            options->config = optarg;
            options->config_given = true;
            break;
        case 'h':
            options->mode = INSID_HELP;
            return 0;
        default: /* getopt has printed the error */
            fprintf(stderr, OPTIONS_CTL_USAGE "\n");
            return E_USAGE;
        }
    }
    return options_finish_ctl(options, argv + optind, argc - optind);
}

int options_parse(struct insid_options *options, int argc, char **argv)
{
    bool chosen = false, alone = true;
    int option, error = 0;
    *options = (struct insid_options){.mode = INSID_AS, .config = "cluster.yaml"};
    if (argc > 1 && strcmp(argv[1], "ctl") == 0)
        return options_parse_ctl(options, argc, argv);
    optind = 1;
    while (error == 0 && (option = getopt_long(argc, argv, "h", options_long, NULL)) != -1) {
        switch (option) {
        case OPTION_HOST:
            alone &= options_set_mode(options, &chosen, INSID_HOST);
            break;
        case OPTION_AS:
            options->node = optarg;
            break;
        case OPTION_INIT:
            alone &= options_set_mode(options, &chosen, INSID_AS);
            options->inits = true;
            break;
        case OPTION_FOUND:
            options->founds = true;
            break;
        case OPTION_FOUND_ANEW:
            options->founds_anew = true;
            break;
        case OPTION_RESTORE:
            options->restores = optarg;
            break;
        case OPTION_RESCUE:
            options->rescues = optarg;
            break;
        case OPTION_BEFORE:
            options->before = optarg;
            break;
        case OPTION_DIAGNOSE:
            options->diagnoses = true;
            break;
        case OPTION_RESOLVE:
            if (options->resolves)
                return options_refuse("--resolve takes one choice at a time");
            options->resolves = optarg;
            break;
        case OPTION_REPLACE:
            options->replaces_cluster = true;
            break;
        case OPTION_IF_NEW:
            options->only_if_new = true;
            break;
        case OPTION_EXIT:
            options->exits = true;
            break;
        case OPTION_CONFIG:
            options->config = optarg;
            options->config_given = true;
            break;
        case OPTION_NEW:
            alone &= options_set_mode(options, &chosen, INSID_NEW_CONFIG);
            options->new_config = optarg;
            break;
        case OPTION_NEW_SECRETS:
            alone &= options_set_mode(options, &chosen, INSID_NEW_SECRETS);
            options->new_secrets = optarg;
            break;
        case OPTION_NEW_CLUSTER:
            alone &= options_set_mode(options, &chosen, INSID_NEW_CLUSTER);
            options->folder = optarg;
            break;
        case OPTION_RENEW_CERTS:
            alone &= options_set_mode(options, &chosen, INSID_RENEW_CERTS);
            options->folder = optarg;
            break;
        case OPTION_HOSTS:
            error = options_take_list(&options->hosts, optarg);
            break;
        case OPTION_ADMIN_HOSTS:
            error = options_take_list(&options->admin_hosts, optarg);
            break;
        case OPTION_NAMES:
            error = options_take_list(&options->names, optarg);
            break;
        case OPTION_CHECK:
            alone &= options_set_mode(options, &chosen, INSID_CHECK_CONFIG);
            break;
        case OPTION_PARSE_TIME:
            return options_take_time(options, optarg, argc);
        case OPTION_VERSION:
            options->mode = INSID_VERSION;
            return 0;
        case 'h':
            options->mode = INSID_HELP;
            return 0;
        default: /* getopt has printed the error */
            fprintf(stderr, "%s\n", OPTIONS_TRY);
            return E_USAGE;
        }
    }
    if (error != 0)
        return error;
    if (optind < argc) {
        fprintf(stderr, "insid: unexpected argument '%s'. %s\n", argv[optind], OPTIONS_TRY);
        return E_USAGE;
    }
    if (options->node && options->mode != INSID_CHECK_CONFIG)
        alone &= options_set_mode(options, &chosen, INSID_AS);
    if (!alone)
        return options_refuse("choose one of --host, --as or --init, --new-cfg, --new-secrets, "
                              "--new-cluster, --renew-certs and --check-config");
    return options_finish(options);
}
