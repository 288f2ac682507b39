# tests.mk - what `make test`, `make check` and `make bench` do (included by the top Makefile).

.PHONY: test unit units sim core-pure system test-upgrade nemesis soak check check-ahead docs-check \
	format format-check tidy cppcheck san leak-is-found fakes bench bench-apply bench-cacheq bench-publish \
	bench-blobs bench-cluster bench-events bench-large bench-transactions bench-wakeups bench-watch

C_FILES := $(sort $(shell git ls-files '*.c' '*.h' 2>/dev/null || \
	find . -name '*.[ch]' -not -path './build*'))
PYTEST  := /usr/bin/python3 -m pytest
without_main = $(filter-out %_main.c %/main.c,$(1))

## make test          dependencies, build, all tests
# One after the other: the system tests measure times, and a busy machine would disturb them.
test: deps
	$(Q)$(MAKE) --no-print-directory all
	$(Q)$(MAKE) --no-print-directory unit
	$(Q)$(MAKE) --no-print-directory fuzz-short
	$(Q)$(MAKE) --no-print-directory sim
	$(Q)$(MAKE) --no-print-directory system
	$(Q)$(MAKE) --no-print-directory bench-wakeups BENCH_ARGS=--check

# ---- programs that tests start -----------------------------------------------------------------
# Beside insid's twin in build/tests, worker programs that behave as they are told.
FAKE_LIBEXEC := $(BUILD)/tests/libexec
FAKES := $(addprefix $(FAKE_LIBEXEC)/,$(notdir $(WORKERS)))
fake = $(call program,$(FAKE_LIBEXEC)/$(1),tests/fake/$(subst -,_,$(1)).c,$(2),$(3))
$(eval $(call fake,link-streamer,$(OWN_LINK),$(SYS_LINK)))
$(eval $(call fake,worker,$(OWN_GATEWAY),$(SYS_STATE)))
$(FAKES): $(FAKE_LIBEXEC)/worker
	$(Q)ln -f $< $@
$(BUILD)/tests/insid: $(BUILD)/insid
	@mkdir -p $(@D)
	$(Q)ln -f $< $@
# Libraries that tests preload into workers.
PRELOADS := $(BUILD)/tests/turns.so $(BUILD)/tests/slow_sync.so
$(PRELOADS): $(BUILD)/tests/%.so: tests/fake/%.c $(BUILD)/flags
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -std=gnu17 -D_GNU_SOURCE $(WARN) -O2 -fPIC -shared -o $@ $<
fakes: $(BUILD)/tests/insid $(FAKES) $(PRELOADS)

# ---- unit tests: one Criterion program per layer, linked with that layer and what is below it --
UNITS := $(addprefix $(BUILD)/tests/unit-,\
	base ipc shm core raft worker storage cacheq events verdicts gateway supervisor insic)
# unit(name, sources of the tested layer, our libraries, the system's)
unit = $(call program,$(BUILD)/tests/unit-$(1),$(call unit_src,$(1)) $(2),$(3),-lcriterion $(4))
unit_src = $(call src,tests/unit/$(1)) $(call src,tests/unit/lib)
$(eval $(call unit,base,,$(LIB_BASE),-ljansson $(SYS_BASE)))
$(eval $(call unit,ipc,,$(OWN_LINK),$(SYS_LINK)))
$(eval $(call unit,shm,,$(LIB_SHM) $(LIB_BASE),$(SYS_STATE)))
$(eval $(call unit,core,,$(LIB_CORE) $(LIB_BASE),$(SYS_BASE)))
$(eval $(call unit,raft,$(call without_main,$(RAFT_SRC)),$(OWN_RAFT),$(SYS_RAFT)))
$(eval $(call unit,worker,,$(OWN_STATE),$(SYS_STATE)))
REWRITING := $(addprefix tests/unit/worker/,rewriting.c changed.c)
$(eval $(call unit,storage,$(call without_main,$(STORAGE_SRC)) $(REWRITING),$(OWN_STATE),$(SYS_STATE)))
$(eval $(call unit,cacheq,$(call without_main,$(CACHEQ_SRC)) $(REWRITING),$(OWN_STATE),$(SYS_STATE)))
$(eval $(call unit,events,$(call without_main,$(EVENTS_SRC)) $(REWRITING),$(OWN_STATE),$(SYS_STATE)))
$(eval $(call unit,verdicts,$(call without_main,$(STORAGE_SRC) $(CACHEQ_SRC) $(EVENTS_SRC)),\
	$(OWN_STATE),$(SYS_STATE)))
$(eval $(call unit,gateway,$(call without_main,$(GATEWAY_SRC)),$(OWN_GATEWAY),-ljansson $(SYS_GATEWAY)))
$(eval $(call unit,supervisor,$(call without_main,$(INSID_ALL)),$(OWN_INSID),$(SYS_INSID)))
$(eval $(call unit,insic,$(call without_main,$(INSIC_SRC)),$(OWN_INSIC),$(SYS_INSIC)))
# the programs that they start
$(BUILD)/tests/unit-ipc: | $(FAKE_LIBEXEC)/link-streamer
$(BUILD)/tests/unit-raft: | $(LIBEXEC)/insi-raft
$(BUILD)/tests/unit-storage: | $(addprefix $(LIBEXEC)/insi-,storage cacheq events)
$(BUILD)/tests/unit-supervisor: | $(FAKES)

units: $(UNITS)
## make unit          unit tests, one program per layer (build/tests/unit-shm --filter 'map/*')
# Many tests wait, so more run at a time than there are cores. Many give processes a time in which
# they must answer, and a machine may stand still for longer. So whatever fails gets a second try, and
# is named in any case.
unit: $(UNITS)
	$(Q)failed=; for t in $(UNITS); do \
	    echo "== $$t"; $$t -j $$((2 * $$(nproc))) && continue; \
	    echo "== $$t, a second time"; $$t && echo "unsteady: $$t" || failed="$$failed $$t"; done; \
	    [ -z "$$failed" ] || { echo "failed:$$failed"; exit 1; }

# ---- decoders against damaged input: one program per layer, with the samples of its unit tests --
# With FUZZ=1, by clang, they are run by libFuzzer.
.PHONY: fuzz fuzz-short fuzzers
FUZZERS := $(addprefix $(BUILD)/tests/fuzz-,base ipc raft gateway)
FUZZ_RUNNER := tests/fuzz/$(if $(FUZZ),libfuzzer,mutate).c
fuzz = $(call program,$(BUILD)/tests/fuzz-$(1),tests/fuzz/$(1).c $(FUZZ_RUNNER) $(2),$(3),$(4) \
	$(if $(FUZZ),-fsanitize=fuzzer))
$(eval $(call fuzz,base,,$(LIB_BASE),$(SYS_BASE)))
$(eval $(call fuzz,ipc,tests/unit/ipc/message_samples.c,$(OWN_LINK),$(SYS_LINK)))
$(eval $(call fuzz,raft,tests/unit/raft/peer_samples.c $(call without_main,$(RAFT_SRC)),$(OWN_RAFT),\
	$(SYS_RAFT) -Wl$(comma)--wrap=wal_read))
$(eval $(call fuzz,gateway,$(call without_main,$(GATEWAY_SRC)),$(OWN_GATEWAY),$(SYS_GATEWAY)))

## make fuzz-short    decoders against some damaged input, always the same (FUZZ_INPUTS=, FUZZ_SEED=)
FUZZ_INPUTS ?= 200000
FUZZ_SEED ?= 1
fuzz-short: $(FUZZERS)
	$(Q)for f in $(FUZZERS); do $$f --inputs $(FUZZ_INPUTS) --seed $(FUZZ_SEED) || exit 1; done

## make fuzz          libFuzzer on every decoder in turn, MINUTES=10 in all (needs clang)
FUZZ_BUILD := $(BUILD)-fuzz
fuzzers: $(FUZZERS)
fuzz: deps-fuzz
	$(Q)$(MAKE) --no-print-directory fuzzers
	$(Q)$(MAKE) --no-print-directory BUILD=$(FUZZ_BUILD) SAN=1 FUZZ=1 CC=clang WARN= HARD=-fPIE \
	    CFLAGS='$(CFLAGS) -fsanitize=fuzzer-no-link' fuzzers
	$(Q)tests/fuzz/run.sh $(MINUTES) $(FUZZ_BUILD) $(FUZZERS)

# ---- the Raft simulation: seeds, and the core's deliberate faults, for which it is built anew --
# With the rules of cluster time and of founding, which need no clock or socket of their own.
SIM_SRC     := $(call src,tests/sim) procs/raft/members/founding.c \
	$(addprefix procs/raft/clock/,clock_poll.c clock_sync.c cluster_clock.c node_clock.c)
MUTANTS_SRC := $(call src,tests/sim/mutants) $(filter-out tests/sim/main.c,$(SIM_SRC)) $(CORE_SRC)
MUTANTS_OBJ := $(patsubst %.c,$(BUILD)/obj-mutants/%.o,$(MUTANTS_SRC))
$(eval $(call program,$(BUILD)/tests/raft-sim,$(SIM_SRC),$(LIB_CORE) $(LIB_BASE),$(SYS_BASE)))
$(BUILD)/obj-mutants/%.o: %.c $(BUILD)/flags
	@mkdir -p $(@D)
	$(call say,CC,$< with faults)
	$(Q)$(CC) $(CPPFLAGS_ALL) -DRAFT_MUTATIONS $(CFLAGS_ALL) -MMD -MP -c -o $@ $<
$(BUILD)/tests/raft-mutants: $(MUTANTS_OBJ) $(LIB_BASE) $(RECIPES) $(BUILD)/sources
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) $(CFLAGS_ALL) $(LDFLAGS_ALL) -o $@ $(MUTANTS_OBJ) $(LIB_BASE) $(SYS_BASE)

# All that the core may use from outside: no clock, chance, file, socket, thread or log among it.
CORE_MAY_USE := raft_.*|rng_(init|next|below)|check_failed|mem_(alloc|resize|grow|copy)|free|\
	mem(move|cpy|set|cmp)|__stack_chk_fail|__(a|ub)san_.*
core-pure: $(LIB_CORE)
	$(Q)! nm -u --format=posix $(LIB_CORE) | awk 'NF > 1 { print $$1 }' | sort -u | \
	    grep -vxE '$(subst $() ,,$(CORE_MAY_USE))' || \
	    { echo "the Raft core must not use these"; exit 1; }

## make sim SEEDS=N   N seeds of the cluster simulation, the scenarios, the core's planted faults
SEEDS ?= 6000
sim: core-pure $(BUILD)/tests/raft-sim $(BUILD)/tests/raft-mutants
	$(Q)$(BUILD)/tests/raft-sim --scripts tests/sim/data/*.txt
	$(Q)$(BUILD)/tests/raft-sim --repeat --seeds 100
	$(Q)$(BUILD)/tests/raft-sim --seeds $(SEEDS)
	$(Q)$(BUILD)/tests/raft-mutants

# ---- system tests and checks ------------------------------------------------------------------
## make system        system tests: real nodes, killed for real (PYTEST_ARGS="-k restart")
system: all $(PRELOADS)
	$(Q)INSI_BUILD=$(abspath $(BUILD)) PYTEST="$(PYTEST) -q -o cache_dir=$(abspath $(BUILD))/pytest" \
	    tests/twice.sh -n 6 tests/check tests/system $(PYTEST_ARGS)

## make test-upgrade  clusters of earlier releases, upgraded node by node under load; with MINUTES=10
##                    also in any order, with faults (SEED= to choose them again)
# One release for each level, from 0 on. They are built once, from this repository's history.
RELEASES := $(shell awk '/^[0-9]/ { print $$3 }' RELEASES)
RELEASE_BUILDS := $(RELEASES:%=$(BUILD)/releases/%)
$(RELEASE_BUILDS:%=%/bin/insid): %/bin/insid:
	$(Q)git cat-file -e $(*F)^{commit} 2>/dev/null || { \
	    echo "make test-upgrade builds commit $(*F) from the history, which is not here:"; \
	    echo "use a clone of the repository (git fetch --unshallow completes a shallow one)"; exit 1; }
	$(call say,BUILD,$(*F))
	$(Q)rm -rf $* && mkdir -p $*/source && git archive $(*F) | tar -x -C $*/source && \
	    $(MAKE) -C $*/source --no-print-directory BUILD=build SAN= CFLAGS=-g0 PREFIX= \
	    DESTDIR=$(abspath $*) install >$*/build.log || { cat $*/build.log; exit 1; }
	$(Q)rm -rf $*/source
test-upgrade: all $(RELEASE_BUILDS:%=%/bin/insid)
	$(Q)INSI_BUILD=$(abspath $(BUILD)) INSI_RELEASES="$(abspath $(RELEASE_BUILDS))" \
	    $(if $(filter command environment,$(origin MINUTES)),INSI_TEST_UPGRADE_SECONDS=$$(($(MINUTES) * 60))) \
	    $(if $(SEED),INSI_TEST_NEMESIS_SEED=$(SEED)) \
	    PYTEST="$(PYTEST) -q -o cache_dir=$(abspath $(BUILD))/pytest-upgrade" \
	    tests/twice.sh -n 4 tests/system/upgrade $(PYTEST_ARGS)

## make nemesis       faults at random on clusters of three (MINUTES=10, SEED= to choose them again)
MINUTES ?= 10
nemesis: all
	$(Q)INSI_BUILD=$(abspath $(BUILD)) INSI_TEST_NEMESIS_SECONDS=$$(($(MINUTES) * 20)) \
	    $(if $(SEED),INSI_TEST_NEMESIS_SEED=$(SEED)) \
	    $(PYTEST) -q -s -p no:cacheprovider -o timeout=0 \
	    tests/system/cluster/test_nemesis.py tests/system/cluster/test_mirrors.py

## make soak          fills, deletes, expires and snapshots, and watches the room it takes (MINUTES=30,
##                    SOAK_ARGS='--nodes 3'; SOAK_ARGS=--help lists all)
soak: MINUTES = 30
soak: all
	$(Q)INSI_BUILD=$(abspath $(BUILD)) /usr/bin/python3 tests/soak/soak.py --minutes $(MINUTES) $(SOAK_ARGS)

## make check         format, clang-tidy, cppcheck, console, documents, unit tests under sanitizers
check: deps-check
	$(Q)$(MAKE) --no-print-directory format-check
	$(Q)$(MAKE) --no-print-directory tidy
	$(Q)$(MAKE) --no-print-directory cppcheck
	$(Q)$(MAKE) --no-print-directory console-check
	$(Q)$(MAKE) --no-print-directory docs-check
	$(Q)$(MAKE) --no-print-directory san

# What `make check` builds, without its tests.
check-ahead:
	$(Q)$(MAKE) --no-print-directory tidy
	$(Q)$(MAKE) --no-print-directory SAN=1 BUILD=$(BUILD)-san units fuzzers $(BUILD)-san/tests/planted-leak

## make format        rewrite every C file in the project's style
format:
	$(Q)clang-format -i $(C_FILES)
format-check:
	$(Q)clang-format --dry-run -Werror $(C_FILES)
	$(Q)! LC_ALL=C.UTF-8 grep -nE '.{101}' $(C_FILES) # comments, which it does not break
tidy: $(patsubst %.c,$(BUILD)/tidy/%.ok,$(filter %.c,$(C_FILES)))
# The analyzer needs most of the time. It looks for paths that fail, and tests take theirs.
$(BUILD)/tidy/tests/%.ok: TIDY_CHECKS := --checks=-clang-analyzer-*
$(BUILD)/tidy/%.ok: %.c .clang-tidy $(BUILD)/flags
	@mkdir -p $(@D)
	$(call say,TIDY,$<)
	$(Q)clang-tidy --quiet $(TIDY_CHECKS) $< -- $(CPPFLAGS_ALL) -Wno-unknown-warning-option 2>$@.err || \
	    { cat $@.err; exit 1; }
	$(Q)$(CC) $(CPPFLAGS_ALL) -MM -MP -MT $@ -MF $(@:.ok=.d) $<
	@touch $@
# cppcheck ignores the system's headers, but has to know the loops of this one.
QUEUE_H := /usr/include/$(shell $(CC) -print-multiarch)/sys/queue.h
cppcheck:
	$(Q)cppcheck --quiet -j $(shell nproc) --std=c11 --enable=warning,performance,portability --inline-suppr \
	    --include=$(QUEUE_H) \
	    --suppress=missingIncludeSystem --error-exitcode=1 -I. \
	    $(filter-out tests/%,$(filter %.c,$(C_FILES)))
## make console-check the console's scripts: types, unused and unreachable code, long lines
.PHONY: console-check pictures
console-check:
	$(Q)tsc --project procs/gateway/console
	$(Q)! LC_ALL=C.UTF-8 grep -nE '.{101}|\s$$' $(CONSOLE_FILES)
## make pictures      take the pictures of docs/guide/console.md again (a minute; needs chromium)
pictures: all
	$(Q)INSI_BUILD=$(abspath $(BUILD)) PYTHONPATH=tests:tests/system \
	    /usr/bin/python3 tests/docs/pictures.py docs/pictures
## make docs-check    what the documents name is there: links, headings, log events, source files;
##                    and folders include each other in the order of docs/internals/architecture.md
docs-check:
	$(Q)/usr/bin/python3 tests/docs/check.py
## make san           unit tests under AddressSanitizer and UBSan, in build-san
san:
	$(Q)$(MAKE) --no-print-directory SAN=1 BUILD=$(BUILD)$(if $(SAN),,-san) FUZZ_INPUTS=20000 \
	    leak-is-found unit fuzz-short

# A leak, or what else a sanitizer finds, must fail the program of a test.
PLANTED_LEAK := $(BUILD)/tests/planted-leak
PLANTED_SRC  := tests/fake/planted_leak.c $(call src,tests/unit/lib)
$(eval $(call program,$(PLANTED_LEAK),$(PLANTED_SRC),$(LIB_BASE),-lcriterion $(SYS_BASE)))
leak-is-found: $(PLANTED_LEAK)
	$(Q)! $(PLANTED_LEAK) --filter 'planted/leak' >$(PLANTED_LEAK).out 2>&1 && \
	    $(PLANTED_LEAK) --filter 'planted/nothing' || \
	    { cat $(PLANTED_LEAK).out; echo "a planted leak was not found"; exit 1; }

# ---- measuring --------------------------------------------------------------------------------
## make bench-apply   how fast storage applies the log, without links (FOLDER=, KEYS=, SETS=)
BENCH_APPLY := $(BUILD)/tests/bench-apply
BENCH_SRC   := tests/bench/apply.c $(call without_main,$(STORAGE_SRC))
$(eval $(call program,$(BENCH_APPLY),$(BENCH_SRC),$(OWN_STATE),$(SYS_STATE)))
bench-apply: FOLDER ?= $(BUILD)/bench-apply
bench-apply: KEYS ?= 100000
bench-apply: SETS ?= 1000000
bench-apply: $(BENCH_APPLY)
	$(Q)$(BENCH_APPLY) $(FOLDER) $(KEYS) $(SETS)

## make bench-cacheq  the same of cacheq, and its memory (FOLDER=, on tmpfs; ENTRIES=, ITEMS=)
BENCH_CACHEQ := $(BUILD)/tests/bench-cacheq
CACHEQ_BENCH := tests/bench/cacheq.c $(call without_main,$(CACHEQ_SRC))
$(eval $(call program,$(BENCH_CACHEQ),$(CACHEQ_BENCH),$(OWN_STATE),$(SYS_STATE)))
bench-cacheq: FOLDER ?= /dev/shm/insi-bench-cacheq
bench-cacheq: ENTRIES ?= 1000000
bench-cacheq: ITEMS ?= 10000000
bench-cacheq: $(BENCH_CACHEQ)
	$(Q)$(BENCH_CACHEQ) $(FOLDER) $(ENTRIES) $(ITEMS)

## make bench-publish  the same of events: publishing, matching, fan-out (SUBSCRIPTIONS=, EVENTS=)
BENCH_PUBLISH := $(BUILD)/tests/bench-publish
PUBLISH_BENCH := tests/bench/publish.c $(call without_main,$(EVENTS_SRC))
$(eval $(call program,$(BENCH_PUBLISH),$(PUBLISH_BENCH),$(OWN_STATE),$(SYS_STATE)))
bench-publish: FOLDER ?= /dev/shm/insi-bench-publish
bench-publish: SUBSCRIPTIONS ?= 100000
bench-publish: EVENTS ?= 200000
bench-publish: $(BENCH_PUBLISH)
	$(Q)$(BENCH_PUBLISH) $(FOLDER) $(SUBSCRIPTIONS) $(EVENTS)

## make bench         the numbers of docs/performance.md, of this machine (BENCH_ARGS=--help)
bench: deps-bench
	$(Q)$(MAKE) --no-print-directory all
	$(Q)INSI_BUILD=$(abspath $(BUILD)) /usr/bin/python3 tests/bench/bench.py $(BENCH_ARGS)

## make bench-cluster  failover, planned stops and throughput of three nodes (BENCH_ARGS=--help)
bench-cluster: deps-bench
	$(Q)$(MAKE) --no-print-directory all
	$(Q)INSI_BUILD=$(abspath $(BUILD)) /usr/bin/python3 tests/bench/cluster.py $(BENCH_ARGS)

## make bench-events  deliveries a second beside Redis and NATS, latency, memory (BENCH_ARGS=--help)
BENCH_CLIENTS := $(addprefix $(BUILD)/tests/bench-,subscribers publishers)
BENCH_CLIENT  := tests/bench/client.c tests/bench/wire.c
bench_client = $(call program,$(BUILD)/tests/bench-$(1),tests/bench/$(1).c $(BENCH_CLIENT),$(LIB_BASE),$(SYS_BASE))
$(eval $(call bench_client,subscribers))
$(eval $(call bench_client,publishers))
bench-events: deps-bench
	$(Q)$(MAKE) --no-print-directory all $(BENCH_CLIENTS)
	$(Q)INSI_BUILD=$(abspath $(BUILD)) /usr/bin/python3 tests/bench/events.py $(BENCH_ARGS)

## make bench-watch   frames a second beside etcd, latency, memory of watchers (BENCH_ARGS=--help)
bench-watch: deps-bench
	$(Q)$(MAKE) --no-print-directory all $(BENCH_CLIENTS)
	$(Q)INSI_BUILD=$(abspath $(BUILD)) /usr/bin/python3 tests/bench/watch.py $(BENCH_ARGS)

## make bench-large   small requests next to SETs of 60 MB, on one node and on three (BENCH_ARGS=--help)
bench-large: deps-bench
	$(Q)$(MAKE) --no-print-directory all
	$(Q)INSI_BUILD=$(abspath $(BUILD)) /usr/bin/python3 tests/bench/large.py $(BENCH_ARGS)

## make bench-blobs   1 GiB up and down on three nodes, beside other clients (BENCH_ARGS=--help)
bench-blobs: all $(PRELOADS)
	$(Q)INSI_BUILD=$(abspath $(BUILD)) /usr/bin/python3 tests/bench/blobs.py $(BENCH_ARGS)

## make bench-transactions  what transactions cost next to plain writes (BENCH_ARGS=--help)
bench-transactions: deps-bench
	$(Q)$(MAKE) --no-print-directory all
	$(Q)INSI_BUILD=$(abspath $(BUILD)) /usr/bin/python3 tests/bench/transactions.py $(BENCH_ARGS)

## make bench-wakeups  how many threads a SET and a GET wake in each process (BENCH_ARGS=--help)
bench-wakeups: all
	$(Q)INSI_BUILD=$(abspath $(BUILD)) /usr/bin/python3 tests/bench/wakeups.py $(BENCH_ARGS)
