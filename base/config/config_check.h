/* config_check.h - defaults and checks that need all settings to be read first. */
#ifndef INSI_BASE_CONFIG_CONFIG_CHECK_H
#define INSI_BASE_CONFIG_CONFIG_CHECK_H

#include "base/config/config_reader.h"

/* Sets the defaults that depend on other settings. */
void config_settle(const struct config_reader *reader, struct config *config);

/* Checks bindings, secrets and relations between settings. */
void config_check(struct config_reader *reader, const struct config *config);

#endif
