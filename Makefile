# INSI: everything is built, run and tested from here. `make help` lists the daily targets.
#
# Users and what they use: procs/{raft,storage,cacheq,events,gateway} -> procs/process -> ipc,
# shm -> base; the three state workers also procs/worker, raft also procs/raft/core (-> base alone);
# insid-supervisor -> base, shm/pages; insic -> base.

BUILD   ?= build$(if $(SAN),-san)
CC      ?= gcc
ifeq ($(origin CC),default)
CC      := gcc
endif
processor = $(firstword $(subst -, ,$(1)))
ifneq ($(call processor,$(shell $(CC) -dumpmachine 2>/dev/null) $(MAKE_HOST)),$(call processor,$(MAKE_HOST)))
CC_FOR_BUILD ?= $(or $(filter clang%,$(CC)),cc)
endif
Q       := $(if $(V),,@)
# All cores, unless -j says otherwise. What is to be removed first must not be built meanwhile.
ifeq ($(MAKELEVEL)$(filter clean,$(MAKECMDGOALS)),0)
MAKEFLAGS += -j$(shell nproc)
endif
say      = $(if $(V),,@printf '  %-7s %s\n' $(1) $(2))

# ---- dependencies: Debian packages ------------------------------------------------------------
# Debian 13 has no h2o. The alternative is what unpacking its source needs.
# Nor has Debian 12 or 13 GCC 16, but both have clang 22.
DEPS_BUILD := $(filter clang-22,$(CC)) binutils make pkg-config libc6-dev libnng-dev liblmdb-dev \
	libmsgpack-dev libwslay-dev libyaml-dev libssl-dev libjansson-dev libisal-dev \
	libcurl4-openssl-dev libnghttp2-dev 'libh2o-evloop-dev|patch,xz-utils'
DEPS_TEST  := libcriterion-dev curl iproute2 nftables e2fsprogs procps lmdb-utils openssl adduser jq
DEPS_DEB   := dpkg-dev
DEPS_MORE  := chromium prometheus prometheus-alertmanager haproxy zsh debootstrap rclone
DEPS_CHECK := clang-format-22 clang-tidy-22 cppcheck node-typescript shellcheck \
	$(if $(filter clang-22,$(CC)),libclang-rt-22-dev)
DEPS_CLIENTS := git chromium redis-server
DEPS_OTHER := ruby-railties ruby-activejob ruby-activerecord ruby-sqlite3 puma rubocop shellcheck \
	php-laravel-framework php-cli php-curl php-sqlite3 php-redis php-codesniffer redis-server
DEPS_FUZZ  := clang-22 libclang-rt-22-dev
DEPS_BENCH := wrk redis-server nats-server

comma := ,

# ---- libraries --------------------------------------------------------------------------------
PKG_CONFIG ?= pkg-config
pkg   = $(shell $(PKG_CONFIG) $(1) 2>/dev/null)
libs  = $(call pkg,--libs $(1))
MSGPACK   := $(if $(call pkg,--modversion msgpack),msgpack,msgpack-c)
LIBRARIES := libssl libcrypto yaml-0.1 libisal $(MSGPACK) jansson libcurl libnghttp2

# If the system lacks the right release of these two, they are built here and linked statically.
BUILT_IN :=
# h2o must be 2.2.5, whose library calls itself 0.13.5.
ifeq ($(H2O_SRC)$(call pkg,--modversion libh2o-evloop),0.13.5)
LIBRARIES += libh2o-evloop
else
BUILT_IN += h2o
H2O      := $(BUILD)/h2o/source
LIB_H2O  := $(BUILD)/h2o/libh2o.a
endif
# LMDB must be 0.9, because snapshots and backups have its format.
ifeq ($(LMDB_SRC)$(filter-out 0.9%,$(call pkg,--modversion lmdb)),)
LIBRARIES += lmdb
else
BUILT_IN += lmdb
LMDB     := $(BUILD)/lmdb/source/libraries/liblmdb
LIB_LMDB := $(BUILD)/lmdb/liblmdb.a
DEPS_BUILD += patch xz-utils
endif
UNPACKED := $(BUILT_IN:%=$(BUILD)/%/unpacked)
INCLUDES := $(patsubst -I%,-isystem %,$(if $(LIB_H2O),-I$(H2O)/include) $(if $(LIB_LMDB),-I$(LMDB)) \
	$(call pkg,--cflags-only-I $(LIBRARIES)) $(call pkg,--cflags-only-I criterion))

# What packaging/deps.sh looks for on any system. NNG and wslay have no files for pkg-config.
NEEDS_BUILD := $(firstword $(PKG_CONFIG)) $(LIBRARIES:%=%.pc) nng/nng.h wslay/wslay.h \
	$(if $(BUILT_IN),patch xz)
NEEDS_TEST  := criterion.pc curl openssl mdb_stat

# ---- flags ------------------------------------------------------------------------------------
# Another compiler has other warnings, so they are errors only in our checks.
WERROR ?= $(SAN)
WARN := -Wall -Wextra $(if $(filter-out 0,$(WERROR)),-Werror) -Wshadow -Wpointer-arith \
	-Wstrict-prototypes -Wmissing-prototypes -Wold-style-definition -Wwrite-strings -Wundef -Wvla \
	-Wformat=2 -Wimplicit-fallthrough
# Rows of our tables leave out trailing fields. Only clang objects to that.
WARN += $(if $(findstring clang,$(shell $(CC) --version 2>/dev/null)),-Wno-missing-field-initializers)
# accepted(flags): those that this compiler has for its processor
accepted = $(foreach flag,$(1),\
	$(shell $(CC) -Werror $(flag) -S -o /dev/null -x c /dev/null 2>/dev/null && echo $(flag)))
HARD := $(strip -fstack-protector-strong \
	$(call accepted,-fstack-clash-protection -fcf-protection -mbranch-protection=standard) -fPIE \
	$(call accepted,-ftrivial-auto-var-init=zero))
OPT  := $(if $(SAN),-O1 -g1,-O2 -g -D_FORTIFY_SOURCE=3) -fno-omit-frame-pointer -fno-strict-aliasing
SANF := $(if $(SAN),-fsanitize=address$(comma)undefined -fno-sanitize-recover=undefined)
# The code relies on initializers that zero a whole union. clang does so unasked.
ZERO := $(strip $(call accepted,-fzero-init-padding-bits=all))
STD  := -std=gnu23 -D_GNU_SOURCE
# h2o's pkg-config file names no flags; without this its headers ask for libuv.
CPPFLAGS_ALL := $(STD) -DH2O_USE_LIBUV=0 -I. $(INCLUDES) $(CPPFLAGS)
CFLAGS_ALL   := $(OPT) $(ZERO) $(HARD) $(WARN) $(SANF) $(CFLAGS)
LDFLAGS_ALL  := -pie -Wl,-z,relro,-z,now -Wl,--as-needed $(SANF) $(LDFLAGS)

# ---- sources ----------------------------------------------------------------------------------
src       = $(sort $(wildcard $(1)/*.c $(1)/*/*.c $(1)/*/*/*.c))
obj       = $(patsubst %.c,$(BUILD)/obj/%.o,$(1))

BASE_SRC    := $(call src,base)
IPC_SRC     := $(call src,ipc)
SHM_SRC     := $(call src,shm)
PROCESS_SRC := $(call src,procs/process)
CORE_SRC    := $(call src,procs/raft/core)
RAFT_SRC    := $(filter-out $(CORE_SRC),$(call src,procs/raft))
STORAGE_SRC := $(call src,procs/storage)
CACHEQ_SRC  := $(call src,procs/cacheq)
EVENTS_SRC  := $(call src,procs/events)
GATEWAY_SRC := $(call src,procs/gateway) $(if $(SAN),tests/fake/pool.c)
INSID_SRC   := $(call src,insid-supervisor)
INSIC_SRC   := $(call src,insic)
WORKER_SRC  := $(call src,procs/worker)

LIB_BASE    := $(BUILD)/lib/libbase.a
LIB_IPC     := $(BUILD)/lib/libipc.a
LIB_SHM     := $(BUILD)/lib/libshm.a
LIB_PROCESS := $(BUILD)/lib/libprocess.a
LIB_WORKER  := $(BUILD)/lib/libworker.a
LIB_CORE    := $(BUILD)/lib/libraftcore.a

BIN      := $(BUILD)/insid $(BUILD)/insic
LIBEXEC  := $(BUILD)/libexec
WORKERS  := $(addprefix $(LIBEXEC)/insi-,raft storage cacheq events gateway)

# ---- what is linked: our libraries, users before used, and the system's -----------------------
OWN_INSID   := $(LIB_BASE)
OWN_INSIC   := $(LIB_BASE)
OWN_LINK    := $(LIB_IPC) $(LIB_BASE)
OWN_GATEWAY := $(LIB_PROCESS) $(LIB_SHM) $(OWN_LINK)
OWN_RAFT    := $(LIB_CORE) $(OWN_GATEWAY)
OWN_STATE   := $(LIB_WORKER) $(OWN_GATEWAY)
SYS_SSL     := $(call libs,libssl)
SYS_JSON    := $(call libs,jansson)
SYS_TEST    := $(call libs,criterion)
SYS_BASE    := $(call libs,yaml-0.1 libcrypto libisal) -lpthread
SYS_INSID   := $(SYS_SSL) $(SYS_BASE)
SYS_INSIC   := $(call libs,libcurl) $(SYS_JSON) $(SYS_BASE)
SYS_LINK    := -lnng $(call libs,$(MSGPACK)) $(SYS_BASE)
SYS_STATE   := $(or $(LIB_LMDB),$(call libs,lmdb)) $(SYS_LINK)
SYS_RAFT    := $(SYS_SSL) $(SYS_STATE)
SYS_GATEWAY := $(or $(LIB_H2O),$(call libs,libh2o-evloop)) $(call libs,libnghttp2) $(SYS_SSL) \
	-lwslay -lm $(SYS_STATE)
ifneq ($(and $(SAN),$(LIB_H2O)),) # tests/fake/pool.c replaces a function of that archive
SYS_GATEWAY += -Wl,--allow-multiple-definition
endif

.DEFAULT_GOAL := all
# The other targets. The Containerfile builds the programs without these files.
PARTS := packaging/packaging.mk packaging/containers.mk tests/tests.mk clients/clients.mk \
	tests/compatibility/compatibility.mk tests/bench/bench.mk packaging/site/site.mk

.PHONY: all help help-all deps deps-build deps-more deps-check deps-fuzz run clean FORCE
.DELETE_ON_ERROR:
.SUFFIXES:

all: $(BIN) $(WORKERS)

#> make               build build/insid, build/insic and the workers
#> make run           build, and run three local nodes until Ctrl-C
#> make test          build, and run the quick tests
#> make unit          run unit tests (LAYER=shm FILTER='map/*')
#> make system        run system tests on real nodes (PYTEST_ARGS='-k restart')
#> make test-clients  lint and test the client libraries
#> make lint          check formats, C, Python, shell and the documents
#> make format        format the C files
#> make install       install programs, manual pages and units (PREFIX=/usr/local)
#> make clean         remove what was built
#>
#> make help-all lists all targets, with their variables.
help:
	@sed -n 's/^#> \{0,1\}//p' Makefile
help-all:
	@sed -n 's/^## \{0,1\}//p' Makefile $(PARTS)

## make               build/insid, build/insic and the workers in build/libexec
##                    BUILD=folder  SAN=1 (AddressSanitizer, UBSan)  V=1 (print commands)
##                    CC=clang-22 (where GCC 16 is missing)
##                    CPPFLAGS=  CFLAGS=  LDFLAGS=  PKG_CONFIG=  WERROR=1 (warnings are errors)
##                    H2O_SRC=folder (h2o's source, where the system has no h2o and apt no mirror)
##                    LMDB_SRC=folder (the same for LMDB 0.9, where the system has only 1.x)
##                    CC_FOR_BUILD=cc (this machine's compiler, if CC is for another processor)
## make deps          install what is missing with apt-get (as root; else says what is missing)
## make deps-build    the same, only for what building needs

# ---- dependencies ------------------------------------------------------------------------------
check_needs = $(Q)CC=$(call quoted,$(CC)) CPPFLAGS=$(call quoted,$(INCLUDES) $(CPPFLAGS)) \
	PKG_CONFIG=$(call quoted,$(PKG_CONFIG)) packaging/deps.sh check $(1)
# install_missing(packages, what to look for instead where there is no apt)
install_missing = $(if $(shell command -v apt-get >/dev/null && command -v dpkg-query),\
	$(Q)packaging/deps.sh install $(1),$(call check_needs,$(NEEDS_BUILD) $(2)))

deps:
	$(call install_missing,$(DEPS_BUILD) $(DEPS_TEST),$(NEEDS_TEST))
deps-more:
	$(call install_missing,$(DEPS_BUILD) $(DEPS_TEST) $(DEPS_CHECK) $(DEPS_DEB) $(DEPS_MORE) \
	    $(DEPS_CLIENTS) $(DEPS_OTHER),$(NEEDS_TEST))
deps-build:
	$(call install_missing,$(DEPS_BUILD))
deps-check:
	$(call install_missing,$(DEPS_BUILD) $(DEPS_TEST) $(DEPS_CHECK),$(NEEDS_TEST))
deps-fuzz:
	$(call install_missing,$(DEPS_BUILD) $(DEPS_FUZZ))

# ---- compile and link -------------------------------------------------------------------------
# A stamp is written anew when what it holds has changed, and only then: objects depend on the
# flags, libraries and programs on the list of sources, so that a source that was deleted goes.
SOURCES  := $(foreach folder,base ipc shm procs/* insid-supervisor insic tests,$(call src,$(folder)))
RECIPES  := Makefile $(wildcard tests/tests.mk tests/bench/bench.mk)
quoted = '$(subst ','\'',$(1))'
stamp = @mkdir -p $(@D); echo $(quoted) | cmp -s - $@ || echo $(quoted) >$@
$(BUILD)/compiler: FORCE
	$(call stamp,$(CC))
$(BUILD)/needs.ok: Makefile $(BUILD)/compiler
	$(call check_needs,$(NEEDS_BUILD))
	@mkdir -p $(@D) && touch $@
$(BUILD)/flags: FORCE | $(BUILD)/needs.ok $(UNPACKED)
	$(call stamp,$(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL))
$(BUILD)/sources: FORCE
	$(call stamp,$(LDFLAGS_ALL) $(SOURCES))

# The compiler does not report the files that the assembler includes.
CONSOLE_FILES := $(wildcard procs/gateway/console/*)
$(BUILD)/obj/procs/gateway/api/console.o: $(CONSOLE_FILES)
OPENAPI_JSON := $(BUILD)/openapi/openapi.json
$(BUILD)/obj/procs/gateway/api/openapi.o: $(OPENAPI_JSON)
%/api/openapi.o %/api/openapi.ok: private CPPFLAGS_ALL += -DOPENAPI_JSON='"$(OPENAPI_JSON)"'
$(OPENAPI_JSON): procs/gateway/api/openapi.yaml $(BUILD)/openapi/convert
	$(call say,JSON,$@)
	$(Q)$(BUILD)/openapi/convert <$< >$@

$(BUILD)/obj/%.o: %.c $(BUILD)/flags $(UNPACKED)
	@mkdir -p $(@D)
	$(call say,CC,$<)
	$(Q)$(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL) -MMD -MP -c -o $@ $<

# built_in(library, the variable that may name its source, its C files, its folders with headers)
# The files are known only after unpacking, so a second make builds them.
define built_in
$(BUILD)/$(1)/given: FORCE
	$$(call stamp,$$($(2)))
$(BUILD)/$(1)/unpacked: packaging/source.sh $(if $($(2)),$(BUILD)/$(1)/given) | $(BUILD)/needs.ok
	$$(call say,UNPACK,$(1))
	$$(Q)packaging/source.sh $(1) $$(@D)/source $$(call quoted,$$($(2))) && touch $$@
$(BUILD)/$(1)/lib$(1).a: $(BUILD)/$(1)/unpacked $(BUILD)/flags Makefile
	+$$(Q)$$(MAKE) --no-print-directory $(1)-library
.PHONY: $(1)-library
$(1)-library: $(3:.c=.o)
	$$(call say,AR,$(BUILD)/$(1)/lib$(1).a)
	$$(Q)rm -f $(BUILD)/$(1)/lib$(1).a && $$(AR) rcsD $(BUILD)/$(1)/lib$(1).a $$^
$(3:.c=.o): %.o: %.c $(BUILD)/flags
	$$(call say,CC,$$<)
	$$(Q)$$(CC) $$(CPPFLAGS_ALL) $(4:%=-I%) $$(OPT) $$(ZERO) $$(HARD) -w $$(CFLAGS) -c -o $$@ $$<
endef
ifdef LIB_H2O
H2O_FILES := $(wildcard $(addprefix $(H2O)/,deps/cloexec/cloexec.c deps/libgkc/gkc.c \
	deps/picohttpparser/picohttpparser.c lib/http1.c lib/tunnel.c lib/common/*.c lib/core/*.c \
	lib/http2/*.c lib/handler/chunked.c lib/handler/headers_util.c lib/handler/mimemap.c \
	$(patsubst %,deps/libyrmcds/%.c,close connect recv send send_text socket strerror text_mode)))
$(eval $(call built_in,h2o,H2O_SRC,$(H2O_FILES),$(wildcard $(H2O)/deps/*)))
endif
ifdef LIB_LMDB
$(eval $(call built_in,lmdb,LMDB_SRC,$(LMDB)/mdb.c $(LMDB)/midl.c))
endif

# library(target, sources)
define library
$(1): $$(call obj,$(2)) $(RECIPES) $(BUILD)/sources
	@mkdir -p $$(@D)
	$$(call say,AR,$$@)
	$$(Q)rm -f $$@ && $$(AR) rcsD $$@ $$(filter %.o,$$^)
endef
$(eval $(call library,$(LIB_BASE),$(BASE_SRC)))
$(eval $(call library,$(LIB_IPC),$(IPC_SRC)))
$(eval $(call library,$(LIB_SHM),$(SHM_SRC)))
$(eval $(call library,$(LIB_PROCESS),$(PROCESS_SRC)))
$(eval $(call library,$(LIB_WORKER),$(WORKER_SRC)))
$(eval $(call library,$(LIB_CORE),$(CORE_SRC)))

# program(target, sources, our libraries, the system's)
define program
$(1): $$(call obj,$(2)) $(3) $(filter $(LIB_H2O) $(LIB_LMDB),$(4)) $(RECIPES) $(BUILD)/sources
	@mkdir -p $$(@D)
	$$(call say,LD,$$@)
	$$(Q)$$(CC) $$(CFLAGS_ALL) $$(LDFLAGS_ALL) -o $$@ $$(filter %.o,$$^) $(3) $(4)
endef
INSID_ALL := $(INSID_SRC) $(call src,shm/pages)
$(eval $(call program,$(BUILD)/insid,$(INSID_ALL),$(OWN_INSID),$(SYS_INSID)))
$(eval $(call program,$(BUILD)/insic,$(INSIC_SRC),$(OWN_INSIC),$(SYS_INSIC)))
$(eval $(call program,$(LIBEXEC)/insi-raft,$(RAFT_SRC),$(OWN_RAFT),$(SYS_RAFT)))
$(eval $(call program,$(LIBEXEC)/insi-storage,$(STORAGE_SRC),$(OWN_STATE),$(SYS_STATE)))
$(eval $(call program,$(LIBEXEC)/insi-cacheq,$(CACHEQ_SRC),$(OWN_STATE),$(SYS_STATE)))
$(eval $(call program,$(LIBEXEC)/insi-events,$(EVENTS_SRC),$(OWN_STATE),$(SYS_STATE)))
$(eval $(call program,$(LIBEXEC)/insi-gateway,$(GATEWAY_SRC),$(OWN_GATEWAY),$(SYS_GATEWAY)))
# The build runs this program, so a cross-build compiles it for this machine.
ifdef CC_FOR_BUILD
$(BUILD)/openapi/convert: packaging/openapi_json.c base/version.h Makefile
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC_FOR_BUILD) $(STD) -I. -o $@ $< -ljansson -lyaml
else
$(eval $(call program,$(BUILD)/openapi/convert,packaging/openapi_json.c,,$(SYS_JSON) $(SYS_BASE)))
endif

-include $(PARTS)
# These folders hold other trees. The rules of an earlier release would make our objects look stale.
OTHER_TREES := $(foreach folder,image releases released clients arm64 site-tools python,\
	-path $(BUILD)/$(folder) -prune -o)
-include $(shell find $(BUILD) $(OTHER_TREES) -name '*.d' -type f -print 2>/dev/null)

# ---- run, clean -------------------------------------------------------------------------------
## make run           dependencies, build, and three local nodes in a scratch folder, in the foreground
run: deps-build
	$(Q)$(MAKE) --no-print-directory all
	$(Q)BUILD=$(abspath $(BUILD)) exec sh tests/run-local.sh cluster.yaml.example

## make compile_flags.txt  the flags of the build, for clangd
compile_flags.txt: $(BUILD)/flags
	$(Q)printf '%s\n' -xc $(CPPFLAGS_ALL) $(WARN) -Wno-unknown-warning-option >$@

## make clean         remove what was built (BUILD=, and its twins for sanitizers and coverage)
clean:
	rm -rf $(BUILD) $(BUILD)-san $(BUILD)-coverage
