/* renew_certs.c - see renew_certs.h. */
#include "insid-supervisor/renew_certs.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/error.h"
#include "base/os/file.h"
#include "base/os/path.h"
#include "insid-supervisor/cluster_folder.h"
#include "insid-supervisor/config_edit.h"

#define RENEW_CERTS_FILE_BYTES_MAX ((size_t)4 << 20)

struct renew_certs {
    const char *folder;
    struct cluster_folder_lists lists;
    struct staging staging;
    struct authority authority;
    struct host_list known; /* the hosts that have a folder, sorted */
    struct host_list names; /* the other names in the first one's certificate */
    char *chain;            /* what follows that certificate in its file; may be NULL */

    /* The hosts of the command line that have no folder. */
    struct renew_certs_host {
        unsigned index; /* in lists */
        char id[LIMIT_NODE_ID_BYTES];
    } added[LIMIT_NODES];
    unsigned added_count;
    struct config old, extended; /* the first host's configuration, without and with them */
    unsigned next_number;        /* above that of each node<number> in the folder */
    bool has_targets;            /* prometheus.yml has the added hosts */
};

static const char *renew_certs_path(char out[static PATH_JOIN_BYTES],
                                    const struct renew_certs *renewal, const char *subfolder,
                                    const char *name)
{
    char folder[PATH_JOIN_BYTES];
    return path_join(out, path_join(folder, renewal->folder, subfolder), name);
}

/* Returns the file's text, which the caller frees, or NULL after printing the error. */
static char *renew_certs_read(const char *path)
{
    struct buf text;
    buf_init(&text, RENEW_CERTS_FILE_BYTES_MAX);
    int error = file_read(&text, path);
    error = error != 0 ? error : buf_append_byte(&text, '\0');
    if (error == 0 && strlen((const char *)text.data) == text.len - 1)
        return (char *)text.data;
    fprintf(stderr, "insid: cannot read %s: %s\n", path,
            error == 0 ? "save it as UTF-8" : strerror(error == E_TOO_LARGE ? EFBIG : errno));
    buf_fini(&text);
    return NULL;
}

/* ---- the hosts that have a folder ---- */

/* The operator may keep other files there. A host's folder has a certificate or a node.env. */
static int renew_certs_note_entry(struct renew_certs *renewal, const char *name)
{
    char path[PATH_JOIN_BYTES];
    struct host_item host;
    if (host_list_parse_item(&host, slice_text(name)) ||
        (path_find(renew_certs_path(path, renewal, name, CLUSTER_FOLDER_CERT)) == E_NOT_FOUND &&
         path_find(renew_certs_path(path, renewal, name, CLUSTER_FOLDER_NODE)) == E_NOT_FOUND))
        return 0;
    if (renewal->known.count == LIMIT_NODES) {
        fprintf(stderr, "insid: %s has more than %d hosts; delete the folders of former ones\n",
                renewal->folder, LIMIT_NODES);
        return E_INVALID;
    }
    renewal->known.items[renewal->known.count++] = host;
    return 0;
}

static int renew_certs_find_hosts(struct renew_certs *renewal)
{
    struct dirent **entries;
    const int count = scandir(renewal->folder, &entries, NULL, versionsort);
    int error = 0;
    if (count < 0) {
        fprintf(stderr, "insid: cannot read %s: %s\n", renewal->folder, strerror(errno));
        return E_IO;
    }
    for (int i = 0; i < count; i++) {
        error = error != 0 ? error : renew_certs_note_entry(renewal, entries[i]->d_name);
        free(entries[i]);
    }
    free(entries);
    if (error != 0 || renewal->known.count > 0)
        return error;
    fprintf(stderr, "insid: %s has no folder of a host; name the one that --new-cluster wrote\n",
            renewal->folder);
    return E_INVALID;
}

static int renew_certs_sign(struct renew_certs *renewal, const struct host_item *host)
{
    char path[PATH_JOIN_BYTES];
    renew_certs_path(path, renewal, host->text, CLUSTER_FOLDER_CA);
    if (!authority_is_in(&renewal->authority, path)) {
        fprintf(stderr,
                "insid: %s lacks the CA of %s/" CLUSTER_FOLDER_CA
                ", so the nodes would refuse each other; see \"Replacing the CA\" in the runbook\n",
                path, renewal->folder);
        return E_INVALID;
    }
    renew_certs_path(path, renewal, host->text, CLUSTER_FOLDER_CERT);
    if (authority_read_names(&renewal->names, path, host) != 0)
        return E_INVALID;
    free(renewal->chain);
    renewal->chain = authority_read_chain(&renewal->authority, path);
    EVP_PKEY *key =
        authority_read_key(renew_certs_path(path, renewal, host->text, CLUSTER_FOLDER_KEY));
    if (!key)
        return E_INVALID;
    char *certificate =
        authority_sign(&renewal->authority, key, host, &renewal->names, renewal->chain);
    cluster_folder_replace(&renewal->staging, host->text, CLUSTER_FOLDER_CERT, certificate,
                           CLUSTER_FOLDER_PUBLIC);
    free(certificate);
    EVP_PKEY_free(key);
    return 0;
}

/* ---- warnings about the folder ---- */

/* Git, buckets and some archives keep no modes. */
static void renew_certs_note_mode(const struct renew_certs *renewal)
{
    char path[PATH_JOIN_BYTES];
    struct stat folder, key;
    if (stat(renewal->folder, &folder) == 0 && (folder.st_mode & S_IXOTH) &&
        stat(path_join(path, renewal->folder, CLUSTER_FOLDER_CA_KEY), &key) == 0 &&
        (key.st_mode & S_IROTH))
        fprintf(stderr, "insid: warning: all users may read the secrets in %s; run: chmod 700 %s\n",
                renewal->folder, renewal->folder);
}

/* A renewal needs no configuration, so this ignores a copy that it cannot read. */
static void renew_certs_note_copies(const struct renew_certs *renewal)
{
    char first_path[PATH_JOIN_BYTES], path[PATH_JOIN_BYTES];
    struct buf first, other;
    buf_init(&first, RENEW_CERTS_FILE_BYTES_MAX);
    buf_init(&other, RENEW_CERTS_FILE_BYTES_MAX);
    renew_certs_path(first_path, renewal, renewal->known.items[0].text, CLUSTER_FOLDER_CONFIG);
    const int error = file_read(&first, first_path);
    for (unsigned i = 1; i <= renewal->known.count && error == 0; i++) {
        const char *subfolder =
            i < renewal->known.count ? renewal->known.items[i].text : CLUSTER_FOLDER_ARCHIVER;
        renew_certs_path(path, renewal, subfolder, CLUSTER_FOLDER_CONFIG);
        buf_clear(&other);
        if (file_read(&other, path) == 0 && !slice_equal(buf_slice(&first), buf_slice(&other)))
            fprintf(stderr, "insid: warning: %s differs from %s; one of them may be outdated\n",
                    path, first_path);
    }
    buf_fini(&other);
    buf_fini(&first);
}

/* ---- further hosts ---- */

static const struct config_node *renew_certs_node_at(const struct config *config,
                                                     const struct host_item *host)
{
    for (unsigned i = 0; i < config->node_count; i++) {
        struct host_item other;
        const char *text = config->nodes[i].raft_address.host;
        if (text && !host_list_parse_item(&other, slice_text(text)) &&
            host_list_is_same(&other, host))
            return &config->nodes[i];
    }
    return NULL;
}

static void renew_certs_reserve_id(struct renew_certs *renewal, const char *id)
{
    if (strncmp(id, "node", strlen("node")) != 0)
        return;
    const unsigned long number = strtoul(id + strlen("node"), NULL, 10);
    if (number >= renewal->next_number && number < UINT16_MAX)
        renewal->next_number = (unsigned)number + 1;
}

static int renew_certs_read_config(struct config *config, const struct renew_certs *renewal,
                                   const char *subfolder)
{
    char path[PATH_JOIN_BYTES];
    char *text =
        renew_certs_read(renew_certs_path(path, renewal, subfolder, CLUSTER_FOLDER_CONFIG));
    int error = text ? config_edit_parse(config, text, path) : E_IO;
    free(text);
    return error;
}

/* A new node must not get the id of a removed one whose folder remains. A host that the operator
 * has written into the configuration keeps the id that it has there. */
static int renew_certs_survey(struct renew_certs *renewal, const char *subfolder)
{
    char path[PATH_JOIN_BYTES];
    struct config config;
    char *text = renew_certs_read(renew_certs_path(path, renewal, subfolder, CLUSTER_FOLDER_NODE));
    if (!text)
        return E_IO;
    const char *line = strstr(text, "NODE=");
    if (line)
        renew_certs_reserve_id(renewal, line + strlen("NODE="));
    free(text);

    int error = renew_certs_read_config(&config, renewal, subfolder);
    if (error != 0)
        return error;
    for (unsigned i = 0; i < config.node_count; i++)
        renew_certs_reserve_id(renewal, config.nodes[i].id);
    for (unsigned i = 0; i < renewal->added_count; i++) {
        struct renew_certs_host *added = &renewal->added[i];
        const struct config_node *node =
            renew_certs_node_at(&config, &renewal->lists.hosts.items[added->index]);
        if (node)
            snprintf(added->id, sizeof(added->id), "%s", node->id);
    }
    config_fini(&config);
    return 0;
}

static int renew_certs_choose_ids(struct renew_certs *renewal)
{
    int error = 0;
    for (unsigned i = 0; i < renewal->known.count && error == 0; i++)
        error = renew_certs_survey(renewal, renewal->known.items[i].text);
    for (unsigned i = 0; i < renewal->added_count; i++)
        if (!renewal->added[i].id[0])
            snprintf(renewal->added[i].id, LIMIT_NODE_ID_BYTES, "node%u", renewal->next_number++);
    return error;
}

/* Replaces *text if the configuration lacks the node. */
static int renew_certs_add_node(struct renew_certs *renewal, char **text, const char *path,
                                const struct renew_certs_host *added)
{
    struct config config;
    if (config_edit_parse(&config, *text, path) != 0)
        return E_INVALID;
    const struct config_machine machine =
        cluster_folder_machine(&renewal->lists, added->index, added->id);
    const struct config_node *node = config_find_node(&config, added->id);
    const bool is_missing = !node;
    const bool differs =
        node != renew_certs_node_at(&config, &renewal->lists.hosts.items[added->index]);
    config_fini(&config);
    if (differs) {
        fprintf(stderr, "insid: %s is %s in another cluster.yaml, but not in %s; make them agree\n",
                machine.host, added->id, path);
        return E_INVALID;
    }
    if (!is_missing)
        return 0;
    char *longer = config_edit_add_node(*text, path, &machine, &renewal->old);
    free(*text);
    *text = longer;
    return longer ? 0 : E_INVALID;
}

/* Stages the subfolder's configuration with the added nodes. Returns its text, which the caller
 * frees, or NULL after printing the error. */
static char *renew_certs_extend_config(struct renew_certs *renewal, const char *subfolder)
{
    char path[PATH_JOIN_BYTES];
    char *text =
        renew_certs_read(renew_certs_path(path, renewal, subfolder, CLUSTER_FOLDER_CONFIG));
    int error = text ? 0 : E_IO;
    for (unsigned i = 0; i < renewal->added_count && error == 0; i++)
        error = renew_certs_add_node(renewal, &text, path, &renewal->added[i]);
    if (error != 0) {
        free(text);
        return NULL;
    }
    cluster_folder_replace(&renewal->staging, subfolder, CLUSTER_FOLDER_CONFIG, text,
                           CLUSTER_FOLDER_PRIVATE);
    return text;
}

/* The new folders take their configuration and CAs from the first host's. */
static int renew_certs_add_folders(struct renew_certs *renewal)
{
    char path[PATH_JOIN_BYTES];
    const char *first = renewal->known.items[0].text;
    char *config = renew_certs_extend_config(renewal, first);
    char *ca = renew_certs_read(renew_certs_path(path, renewal, first, CLUSTER_FOLDER_CA));
    const struct cluster_folder_common common = {.authority = &renewal->authority,
                                                 .names = &renewal->names,
                                                 .config = config,
                                                 .ca = ca,
                                                 .chain = renewal->chain};
    int error = config && ca ? config_edit_parse(&renewal->extended, config, first) : E_INVALID;
    for (unsigned i = 0; i < renewal->added_count && error == 0; i++) {
        const struct host_item *host = &renewal->lists.hosts.items[renewal->added[i].index];
        if (path_find(path_join(path, renewal->folder, host->text)) == E_NOT_FOUND) {
            cluster_folder_add_host(&renewal->staging, &common, host, renewal->added[i].id);
            continue;
        }
        fprintf(stderr, "insid: %s exists, but is not the folder of a host; move it away\n", path);
        error = E_INVALID;
    }
    free(ca);
    free(config);
    return error;
}

static unsigned renew_certs_admin_port(const struct renew_certs *renewal, unsigned index)
{
    const struct config_node *node = config_find_node(&renewal->extended, renewal->added[index].id);
    return node->admin.host ? node->admin.port : CONFIG_ADMIN_PORT;
}

/* The file may be missing, or have another form by now. has_targets then stays false. */
static int renew_certs_add_targets(struct renew_certs *renewal)
{
    char path[PATH_JOIN_BYTES];
    path_join(path, renewal->folder, CLUSTER_FOLDER_PROMETHEUS);
    if (renewal->lists.admins.count == 0 || path_find(path) == E_NOT_FOUND)
        return 0;
    char *text = renew_certs_read(path);
    if (!text)
        return E_IO;
    const char *list = strstr(text, CLUSTER_FOLDER_TARGETS);
    const char *rest = list ? list + strlen(CLUSTER_FOLDER_TARGETS) : NULL;
    renewal->has_targets = rest && !strstr(rest, CLUSTER_FOLDER_TARGETS);
    if (renewal->has_targets) {
        struct buf out;
        buf_init(&out, 2 * RENEW_CERTS_FILE_BYTES_MAX);
        CHECK(buf_append(&out, text, (size_t)(rest - text)) == 0);
        for (unsigned i = 0; i < renewal->added_count; i++)
            cluster_folder_add_target(&out, &renewal->lists.admins.items[renewal->added[i].index],
                                      renew_certs_admin_port(renewal, i));
        CHECK(buf_append(&out, rest, strlen(rest) + 1) == 0);
        cluster_folder_replace(&renewal->staging, NULL, CLUSTER_FOLDER_PROMETHEUS,
                               (const char *)out.data, CLUSTER_FOLDER_PUBLIC);
        buf_fini(&out);
    }
    free(text);
    return 0;
}

static int renew_certs_update_config(struct renew_certs *renewal, const char *subfolder)
{
    char *text = renew_certs_extend_config(renewal, subfolder);
    int error = text ? 0 : E_INVALID;
    free(text);
    return error;
}

static int renew_certs_add_hosts(struct renew_certs *renewal)
{
    char path[PATH_JOIN_BYTES];
    for (unsigned i = 0; i < renewal->lists.hosts.count; i++)
        if (!host_list_has(&renewal->known, &renewal->lists.hosts.items[i]))
            renewal->added[renewal->added_count++].index = i;
    if (renewal->added_count == 0)
        return 0;
    int error = renew_certs_read_config(&renewal->old, renewal, renewal->known.items[0].text);
    error = error != 0 ? error : renew_certs_choose_ids(renewal);
    for (unsigned i = 1; i < renewal->known.count && error == 0; i++)
        error = renew_certs_update_config(renewal, renewal->known.items[i].text);
    renew_certs_path(path, renewal, CLUSTER_FOLDER_ARCHIVER, CLUSTER_FOLDER_CONFIG);
    if (error == 0 && path_find(path) != E_NOT_FOUND)
        error = renew_certs_update_config(renewal, CLUSTER_FOLDER_ARCHIVER);
    error = error != 0 ? error : renew_certs_add_folders(renewal);
    return error != 0 ? error : renew_certs_add_targets(renewal);
}

/* ---- the command ---- */

static void renew_certs_print_added(const struct renew_certs *renewal)
{
    const bool has_new_sections = renewal->extended.node_count > renewal->old.node_count;
    printf("\n");
    for (unsigned i = 0; i < renewal->added_count; i++) {
        const struct config_machine machine =
            cluster_folder_machine(&renewal->lists, renewal->added[i].index, renewal->added[i].id);
        printf("%s/%s: created for %s, with the settings of %s\n", renewal->folder, machine.host,
               machine.id, renewal->known.items[0].text);
        cluster_folder_note_admin(&machine, renew_certs_admin_port(renewal, i));
        config_edit_note_unlike(config_find_node(&renewal->extended, machine.id), &renewal->old);
    }
    printf("Compare cluster.yaml from each other folder with that of its machine, also the\n"
           "archiver's, and copy it there. Then install each new folder as /etc/insi on its\n"
           "machine, before the package. See \"Add a node\" (docs/operations/cluster.md).\n");
    if (renewal->has_targets)
        printf("Give Prometheus the new targets of " CLUSTER_FOLDER_PROMETHEUS ".\n");
    else if (renewal->lists.admins.count > 0)
        printf("Add port %u of each new admin host to the targets of Prometheus.\n",
               renew_certs_admin_port(renewal, 0));
    else if (has_new_sections)
        fprintf(stderr, "insid: note: without --admin-hosts, nothing can monitor a new node; for "
                        "that, change its adminBinding in cluster.yaml\n");
    cluster_folder_note_count(renewal->extended.node_count);
}

static void renew_certs_print_steps(const struct renew_certs *renewal)
{
    for (unsigned i = 0; i < renewal->known.count; i++)
        printf("%s/%s/" CLUSTER_FOLDER_CERT ": renewed\n", renewal->folder,
               renewal->known.items[i].text);
    printf("Copy each file to /etc/insi/ on its machine, with the checks of \"New certificates\"\n"
           "in the runbook. A node loads a valid renewal by itself, within seconds.\n");
    if (renewal->added_count > 0)
        renew_certs_print_added(renewal);
}

static int renew_certs_write(struct renew_certs *renewal)
{
    char certificate[PATH_JOIN_BYTES], key[PATH_JOIN_BYTES];
    int error = renew_certs_find_hosts(renewal);
    if (error != 0)
        return error;
    renew_certs_note_mode(renewal);
    renew_certs_note_copies(renewal);
    error = authority_load(&renewal->authority,
                           path_join(certificate, renewal->folder, CLUSTER_FOLDER_CA),
                           path_join(key, renewal->folder, CLUSTER_FOLDER_CA_KEY));
    for (unsigned i = renewal->known.count; i > 0 && error == 0; i--) /* names: the first one's */
        error = renew_certs_sign(renewal, &renewal->known.items[i - 1]);
    error = error != 0 ? error : renew_certs_add_hosts(renewal);
    authority_fini(&renewal->authority);
    return error != 0 ? error : staging_commit(&renewal->staging);
}

int renew_certs_run(const struct insid_options *options)
{
    struct renew_certs *renewal = mem_alloc(sizeof(*renewal));
    renewal->folder = options->folder;
    int error = cluster_folder_parse(&renewal->lists, options);
    error = error != 0 ? error : staging_open(&renewal->staging, renewal->folder, false);
    if (error == 0) {
        error = renew_certs_write(renewal);
        staging_close(&renewal->staging);
    }
    if (error == 0)
        renew_certs_print_steps(renewal);
    config_fini(&renewal->extended);
    config_fini(&renewal->old);
    free(renewal->chain);
    free(renewal);
    return error;
}
