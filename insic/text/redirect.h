/* redirect.h - points the insi:// URLs of a text at another node. */
#ifndef INSI_INSIC_TEXT_REDIRECT_H
#define INSI_INSIC_TEXT_REDIRECT_H

/* Makes each insi:// or insis:// URL that has a host or a token an insi:// URL of this address,
 * such as "127.0.0.1:8443". It loses its token and its CA, so that a client takes INSI_API_KEY, and
 * keeps its database number and prefix. Returns a text to free, or NULL if nothing changes. */
char *redirect_urls(const char *text, const char *address);

#endif
