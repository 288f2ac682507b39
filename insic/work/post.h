/* post.h - the delivery that sends each job to a route of a web application (--post).
 *
 * A status cannot tell a failed job from an application that is down, or hidden by a login page. So
 * only an outcome in the body counts, and a slot takes jobs only while the route passes probes.
 */
#ifndef INSI_INSIC_WORK_POST_H
#define INSI_INSIC_WORK_POST_H

#include "insic/text/arguments.h"
#include "insic/work/slot.h"

/* Checks the settings of the route, and returns E_USAGE or like work_serve. */
int post_serve(struct work *work, const struct arguments *arguments);

#endif
