/* renew_certs.h - insid --renew-certs: signs the certificates in a folder of cluster_folder.h
 * again, and adds hosts to it. It changes no key, no secret and no CA. */
#ifndef INSI_SUPERVISOR_RENEW_CERTS_H
#define INSI_SUPERVISOR_RENEW_CERTS_H

#include "insid-supervisor/options.h"

/* Prints the next steps. Returns E_USAGE, E_INVALID or E_IO after printing the error. */
int renew_certs_run(const struct insid_options *options);

#endif
