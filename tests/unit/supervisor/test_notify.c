/* Reports to the service manager, at a socket of the test. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "insid-supervisor/notify.h"

static int manager;

/* An abstract socket, so that no file is left. Each test is a process of its own. */
static void open_manager(void)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    char name[32];
    int len = snprintf(name, sizeof(name), "@insi-notify-%d", (int)getpid());
    memcpy(address.sun_path + 1, name + 1, (size_t)len - 1);
    socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + (size_t)len);
    manager = socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    cr_assert_eq(bind(manager, (struct sockaddr *)&address, size), 0);
    cr_assert_eq(setenv("NOTIFY_SOCKET", name, 1), 0);
    unsetenv("WATCHDOG_USEC");
    unsetenv("WATCHDOG_PID");
}

TestSuite(notify, .init = open_manager);

/* The next report; "" if there is none. */
static const char *report(void)
{
    static char text[64];
    ssize_t got = recv(manager, text, sizeof(text) - 1, 0);
    text[got > 0 ? got : 0] = '\0';
    return text;
}

Test(notify, the_manager_learns_that_the_node_serves)
{
    notify_ready();
    cr_assert_str_eq(report(), "READY=1");
}

Test(notify, only_a_unit_with_a_watchdog_is_notified_of_every_beat)
{
    notify_alive();
    cr_assert_str_eq(report(), "");
    setenv("WATCHDOG_USEC", "30000000", 1);
    notify_alive();
    cr_assert_str_eq(report(), "WATCHDOG=1");
}

Test(notify, the_watchdog_of_another_process_is_left_alone)
{
    char pid[16];
    setenv("WATCHDOG_USEC", "30000000", 1);
    setenv("WATCHDOG_PID", "1", 1);
    notify_alive();
    cr_assert_str_eq(report(), "");
    snprintf(pid, sizeof(pid), "%d", (int)getpid());
    setenv("WATCHDOG_PID", pid, 1);
    notify_alive();
    cr_assert_str_eq(report(), "WATCHDOG=1");
}

Test(notify, a_full_or_missing_manager_stops_nobody)
{
    setenv("WATCHDOG_USEC", "30000000", 1);
    for (unsigned i = 0; i < 10000; i++)
        notify_alive();
    close(manager);
    notify_alive();
    notify_ready();
    unsetenv("NOTIFY_SOCKET");
    notify_ready();
}
