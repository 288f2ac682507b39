/* operator.h - handles an operator's requests to a node: signals, and insid ctl (control.h). */
#ifndef INSI_INSID_SUPERVISOR_OPERATOR_H
#define INSI_INSID_SUPERVISOR_OPERATOR_H

#include "insid-supervisor/workers.h"

void supervise_open_control(struct supervisor *supervisor); /* failing that, logs the error */
void supervise_stop_as_asked(struct supervisor *supervisor);
/* Returns the errors of reload_file, and appends their text to errors, if that is not NULL. */
int supervise_reload(struct supervisor *supervisor, struct buf *errors);
/* Loads renewed certificates, and reminds the operator once a day of one that expires soon. */
void supervise_check_certificates(struct supervisor *supervisor);

#endif
