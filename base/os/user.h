/* user.h - lets a command that runs under sudo work as the node's user. */
#ifndef INSI_BASE_USER_H
#define INSI_BASE_USER_H

#include <sys/stat.h>

/* Gives up root for good, and becomes the owner of this folder, with that user's groups. E_IO with
 * errno. */
int user_become_owner(const struct stat *folder);

#endif
