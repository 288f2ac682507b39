/* root_scope.h - notices that rootPrefix has changed, which hides all data of the root token.
 *
 * A file in the node's folder has the scope that the root token had at the first start. Operators
 * may change rootPrefix on purpose, so the node only warns: at each start, until the old prefix
 * is back, or --resolve has moved the file aside. A restore writes the scope of the backup there.
 */
#ifndef INSI_SUPERVISOR_ROOT_SCOPE_H
#define INSI_SUPERVISOR_ROOT_SCOPE_H

#include "insid-supervisor/node.h"

/* Call it after node_prepare. It creates the file if that is missing. */
void root_scope_check(const struct node *node);

#endif
