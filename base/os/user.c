/* user.c - the owner of a container's volume may have no entry in /etc/passwd. */
#include "base/os/user.h"

#include <grp.h>
#include <pwd.h>
#include <unistd.h>

#include "base/error.h"

int user_become_owner(const struct stat *folder)
{
    const struct passwd *user = getpwuid(folder->st_uid);
    const gid_t group = user ? user->pw_gid : folder->st_gid;
    if ((user ? initgroups(user->pw_name, group) : setgroups(0, NULL)) != 0)
        return E_IO;
    return setgid(group) == 0 && setuid(folder->st_uid) == 0 ? 0 : E_IO;
}
