/* launcher.c - takes the place of each program in the tarball, and runs the program of the same
 * name with the bundled dynamic loader (tarball.sh).
 *
 * It is linked statically, so it needs nothing of the system. It leaves the environment as it is,
 * because insic runs the user's commands; a shell would drop variables such as "server.port".
 */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

#define LAUNCHER_EXIT 127 /* as a shell's, for a program that is missing */

static int launcher_fail(const char *what, const char *path)
{
    fprintf(stderr, "%s: cannot %s %s: %s\n", program_invocation_short_name, what, path,
            strerror(errno));
    return LAUNCHER_EXIT;
}

int main(int argc, char **argv)
{
    char self[PATH_MAX], loader[PATH_MAX + 32], program[PATH_MAX + 32];
    // NOLINTNEXTLINE(performance-no-int-to-ptr): getauxval returns addresses as integers
    const char *called = (const char *)getauxval(AT_EXECFN);
    if (!realpath("/proc/self/exe", self) && !realpath(called, self)) /* a chroot may lack /proc */
        return launcher_fail("find", called);

    /* insid and insic are in bin/, and the workers in libexec/insi/. */
    const char *name = strrchr(self, '/') + 1;
    const char *lib = strchr(name, '-') ? "../../lib/insi" : "../lib/insi";
    int folder_len = (int)(name - self);
    snprintf(loader, sizeof(loader), "%.*s%s/%s", folder_len, self, lib, name);
    snprintf(program, sizeof(program), "%.*s%s/programs/%s", folder_len, self, lib, name);

    /* $ORIGIN, because the loader would split a path at its colons. */
    const char *first[] = {
        loader, "--inhibit-cache", "--library-path", "$ORIGIN/..", "--argv0", self, program};
    size_t count = sizeof(first) / sizeof(first[0]);
    char **arguments = calloc(count + (size_t)argc + 1, sizeof(*arguments));
    if (!arguments)
        return launcher_fail("run", loader);
    memcpy(arguments, first, sizeof(first));
    for (int i = 1; i < argc; i++)
        arguments[count++] = argv[i];
    execv(loader, arguments);
    free(arguments);
    return launcher_fail("run", loader);
}
