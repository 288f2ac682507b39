/* config_certificates.c - reads the certificates and keys that the tls section names. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/config/config.h"
#include "base/config/config_table.h"
#include "base/error.h"
#include "base/os/file.h"

#define CERTIFICATES_MESSAGE_BYTES 1200

/* PEM is ASCII. Other bytes can only belong to comments, and config_print could not write them. */
static void certificates_make_ascii(char *text, size_t len)
{
    for (size_t i = 0; i < len; i++)
        if ((text[i] < ' ' && !strchr("\t\r\n", text[i])) || text[i] > '~' || text[i] == '\0')
            text[i] = '?';
}

/* Returns NULL with errno. */
static char *certificates_read(const char *path)
{
    struct buf text;
    buf_init(&text, CONFIG_PEM_BYTES_MAX + 1);
    int error = file_read(&text, path);
    int saved = error == E_TOO_LARGE ? EFBIG : errno;
    if (error == 0) {
        certificates_make_ascii((char *)text.data, text.len);
        error = buf_append_byte(&text, '\0');
        saved = EFBIG;
    }
    if (error == 0)
        return (char *)text.data;
    if (text.data)
        explicit_bzero(text.data, text.cap);
    buf_fini(&text);
    errno = saved;
    return NULL;
}

int config_load_certificates(struct config *config, config_error_fn *report, void *arg)
{
    const struct {
        const char *setting;
        struct config_pem *pem;
    } files[] = {{"tls.cert", &config->tls.cert},
                 {"tls.key", &config->tls.key},
                 {"tls.ca", &config->tls.ca},
                 {"tls.peers.cert", &config->tls.peers.cert},
                 {"tls.peers.key", &config->tls.peers.key},
                 {"tls.peers.ca", &config->tls.peers.ca}};
    char message[CERTIFICATES_MESSAGE_BYTES];
    int error = 0;
    for (unsigned i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        struct config_pem *pem = files[i].pem;
        if (!pem->path || pem->text)
            continue;
        pem->text = certificates_read(pem->path);
        if (pem->text)
            continue;
        snprintf(message, sizeof(message), "%s: cannot read %s: %s", files[i].setting, pem->path,
                 strerror(errno));
        report(message, arg);
        error = E_INVALID;
    }
    return error;
}
