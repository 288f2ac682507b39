/* renewal.c - see renewal.h. It polls with stat, which follows links. inotify would have to watch
 * every folder on the way, because Kubernetes and certbot swap links and leave the files alone. */
#include "insid-supervisor/renewal.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/log.h"

#define RENEWAL_RETRY_MS 30000

/* The three files of tls or of tls.peers. */
enum { RENEWAL_CERT, RENEWAL_KEY, RENEWAL_CA, RENEWAL_SECTION_FILES };
#define RENEWAL_FILES (2 * RENEWAL_SECTION_FILES)

struct renewal_attempt {
    bool has_taken, is_urgent;
    char reason[TLS_FAULT_BYTES]; /* why a file stays unused; "": none does */
};

static struct config_pem *renewal_file(struct config *config, unsigned number)
{
    struct config_tls *tls = &config->tls;
    struct config_pem *files[RENEWAL_FILES] = {&tls->cert,       &tls->key,       &tls->ca,
                                               &tls->peers.cert, &tls->peers.key, &tls->peers.ca};
    return files[number];
}

static uint64_t renewal_stamp(struct config *config)
{
    uint64_t stamp = 1;
    for (unsigned i = 0; i < RENEWAL_FILES; i++) {
        struct stat info;
        const char *path = renewal_file(config, i)->path;
        if (!path || stat(path, &info) != 0)
            info = (struct stat){0};
        const uint64_t facts[] = {info.st_ino, (uint64_t)info.st_size,
                                  (uint64_t)info.st_ctim.tv_sec, (uint64_t)info.st_ctim.tv_nsec};
        for (unsigned j = 0; j < sizeof(facts) / sizeof(facts[0]); j++)
            stamp = (stamp ^ facts[j]) * 0x100000001b3; /* as in FNV-1a */
    }
    return stamp;
}

/* text may be NULL. */
static void renewal_set_text(struct config_pem *pem, const char *text)
{
    if (pem->text)
        explicit_bzero(pem->text, strlen(pem->text));
    free(pem->text);
    pem->text = text ? mem_copy_string(text) : NULL;
}

static void renewal_on_fault(const char *message, void *arg)
{
    struct renewal_attempt *attempt = arg;
    if (!attempt->reason[0])
        snprintf(attempt->reason, sizeof(attempt->reason), "%s", message);
}

/* A file that cannot be read keeps its text. So does a pipe, which would block the supervisor. */
static void renewal_read(struct renewal_attempt *attempt, struct config *fresh, struct config *used)
{
    for (unsigned i = 0; i < RENEWAL_FILES; i++) {
        struct stat info;
        struct config_pem *pem = renewal_file(fresh, i);
        if (pem->path && (stat(pem->path, &info) != 0 || S_ISREG(info.st_mode)))
            renewal_set_text(pem, NULL);
    }
    (void)config_load_certificates(fresh, renewal_on_fault, attempt);
    for (unsigned i = 0; i < RENEWAL_FILES; i++)
        if (!renewal_file(fresh, i)->text)
            renewal_set_text(renewal_file(fresh, i), renewal_file(used, i)->text);
}

/* Puts the texts in use back into one section of fresh, where the new ones must wait. */
static void renewal_choose(struct renewal_attempt *attempt, struct config *fresh,
                           struct config *used, bool of_peers)
{
    struct certificates_choice choice;
    const struct tls_files old = of_peers ? tls_files_of_peers(used) : tls_files_of_clients(used);
    const struct tls_files found =
        of_peers ? tls_files_of_peers(fresh) : tls_files_of_clients(fresh);
    certificates_choose(&choice, &old, &found);
    for (unsigned i = 0; i < RENEWAL_SECTION_FILES; i++) {
        const unsigned number = of_peers ? RENEWAL_SECTION_FILES + i : i;
        if (!(i == RENEWAL_CA ? choice.takes_ca : choice.takes_pair))
            renewal_set_text(renewal_file(fresh, number), renewal_file(used, number)->text);
    }
    renewal_on_fault(choice.fault.text, attempt);
    attempt->has_taken |= choice.takes_pair || choice.takes_ca;
    attempt->is_urgent |=
        llabs((int64_t)(choice.end_ms - clock_wall_ms())) < RENEWAL_RETRY_MS + CERTIFICATES_LAST_MS;
}

static void renewal_on_warning(bool, const char *message, void *)
{
    LOG_WARN("certificate_doubtful", LOG_STR("reason", message));
}

static void renewal_try(struct renewal_attempt *attempt, struct config_file *file)
{
    struct config_file fresh;
    config_file_copy(&fresh, file);
    renewal_read(attempt, &fresh.config, &file->config);
    renewal_choose(attempt, &fresh.config, &file->config, false);
    if (file->config.tls.peers.cert.path)
        renewal_choose(attempt, &fresh.config, &file->config, true);
    if (!attempt->has_taken) {
        config_file_fini(&fresh);
        return;
    }
    CHECK(config_file_load_certificates(&fresh, nullptr, renewal_on_warning, NULL) == 0);
    config_file_adopt(file, &fresh);
    LOG_INFO("certificates_reloaded");
}

bool renewal_poll(struct renewal *renewal, struct config_file *file)
{
    if (!file->config.tls.enabled || !file->config.tls.auto_reload)
        return false;
    const uint64_t stamp = renewal_stamp(&file->config), now_ms = clock_boot_ms();
    if (stamp != renewal->stamp) {
        *renewal = (struct renewal){.stamp = stamp};
        return false;
    }
    if (now_ms < renewal->due_ms)
        return false;
    struct renewal_attempt attempt = {0};
    renewal_try(&attempt, file);
    if (!attempt.reason[0]) {
        renewal->due_ms = UINT64_MAX;
        return attempt.has_taken;
    }
    if (!renewal->has_warned)
        LOG_WARN("certificate_not_loaded", LOG_STR("reason", attempt.reason));
    renewal->has_warned = true;
    renewal->due_ms = attempt.is_urgent ? now_ms : now_ms + RENEWAL_RETRY_MS;
    return attempt.has_taken;
}
