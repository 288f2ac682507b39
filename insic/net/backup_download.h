/* backup_download.h - saves a backup of the cluster, and checks it while it arrives. */
#ifndef INSI_INSIC_NET_BACKUP_DOWNLOAD_H
#define INSI_INSIC_NET_BACKUP_DOWNLOAD_H

#include "base/backup/backup.h"
#include "insic/net/client.h"

/* Afterwards, check has the backup's head and size. Returns an error like download_save. */
int backup_download(struct client *client, const char *file, struct backup_check *check);

#endif
