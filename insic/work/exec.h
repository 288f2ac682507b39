/* exec.h - the delivery that runs a command for each job. Its exit status settles the job. */
#ifndef INSI_INSIC_WORK_EXEC_H
#define INSI_INSIC_WORK_EXEC_H

#include "insic/text/arguments.h"
#include "insic/work/slot.h"

/* Checks the command, and returns like work_serve. */
int exec_serve(struct work *work, const struct arguments *arguments);

#endif
