/* notify.h - reports to the service manager that started insid, with the protocol of sd_notify(3).
 * Without such a manager, these functions do nothing. */
#ifndef INSI_SUPERVISOR_NOTIFY_H
#define INSI_SUPERVISOR_NOTIFY_H

/* All workers serve: `systemctl start` returns. */
void notify_ready(void);

/* Reports that the event loop is running. Call it with every heartbeat: if the unit has
 * WatchdogSec, systemd restarts a node that has been silent for that long. */
void notify_alive(void);

#endif
