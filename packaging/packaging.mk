# packaging.mk - what operators install: `make install`, `service`, `deb`, `tarball` and `dist`
# (included by the top Makefile).

.PHONY: install uninstall service deb deps-deb tarball install-tarball dist deps-dist

PREFIX   ?= /usr/local
BASH_COMPLETION := share/bash-completion/completions
ZSH_COMPLETION  := share/zsh/site-functions
IN       := $(DESTDIR)$(PREFIX)
DOC      := $(IN)/share/doc/insi
SERVICES := insi.service insi-archive.service
TEXT_FILES := $(addprefix $(IN)/,$(SERVICES:%=lib/systemd/system/%) share/man/man8/insid.8 \
	share/man/man8/insi-offsite.8 share/man/man1/insic.1 $(BASH_COMPLETION)/insic \
	$(ZSH_COMPLETION)/_insic)

## make install       programs, documentation, manual pages, completion, and the units of systemd
##                    (DESTDIR= PREFIX=/usr/local)
# Hidden files, and what running the examples leaves behind.
NOT_INSTALLED := -name '.*' -o -name node_modules -o -name __pycache__ -o -name 'celerybeat-*' \
	-o -name 'import.sqlite*' -o -path '*/laravel/bootstrap/cache' -o -path '*/laravel/storage' \
	-o -path '*/rails/tmp'
install: all
	install -d $(IN)/bin $(IN)/libexec/insi $(IN)/lib/systemd/system $(IN)/share/man/man1 \
	    $(IN)/share/man/man8 $(IN)/$(BASH_COMPLETION) $(IN)/$(ZSH_COMPLETION) \
	    $(DOC)/monitoring
	install -m 0755 $(BIN) $(IN)/bin
	install -m 0755 packaging/offsite.sh $(IN)/bin/insi-offsite
	install -m 0755 $(WORKERS) $(IN)/libexec/insi
	install -m 0755 packaging/setup.sh $(IN)/libexec/insi/setup
	install -m 0644 README.md CHANGELOG.md CONTRIBUTING.md RELEASES cluster.yaml.example $(DOC)
	find docs examples clients/*/README.md '(' $(NOT_INSTALLED) ')' -prune -o \
	    -type f -exec install -D -m 0644 {} $(DOC)/{} ';'
	for name in $(BUILT_IN); do \
	    install -m 0644 $(BUILD)/$$name/source/copyright $(DOC)/$$name-copyright || exit; done
	install -m 0644 monitoring/* $(DOC)/monitoring
	sed -i 's|file:///usr/|file://$(PREFIX)/|' $(DOC)/monitoring/*.yml
	for unit in $(SERVICES); do \
	    sed 's|@BIN@|$(PREFIX)/bin|' packaging/$$unit >$(IN)/lib/systemd/system/$$unit || exit; done
	packaging/man.sh $(BUILD)/insid 8 $(PREFIX)/share/doc/insi/docs/ >$(IN)/share/man/man8/insid.8
	packaging/man.sh $(BUILD)/insic 1 $(PREFIX)/share/doc/insi/docs/ >$(IN)/share/man/man1/insic.1
	packaging/man.sh $(IN)/bin/insi-offsite 8 $(PREFIX)/share/doc/insi/docs/ \
	    >$(IN)/share/man/man8/insi-offsite.8
	cat packaging/completion.sh packaging/completion.bash >$(IN)/$(BASH_COMPLETION)/insic
	ln -sf insic $(IN)/$(BASH_COMPLETION)/insid
	(echo '#compdef insic insid'; cat packaging/completion.sh packaging/completion.zsh) \
	    >$(IN)/$(ZSH_COMPLETION)/_insic
	chmod 0644 $(TEXT_FILES)

## make service       install, and run a node as a service of this machine (as root)
service: install
	packaging/service.sh start $(PREFIX)

## make uninstall     stop the service, and remove what was installed; configuration and data stay
uninstall:
	$(if $(DESTDIR),,packaging/service.sh remove $(PREFIX))
	rm -f $(addprefix $(IN)/,bin/insid bin/insic bin/insi-offsite $(BASH_COMPLETION)/insid) \
	    $(TEXT_FILES)
	rm -rf $(IN)/libexec/insi $(DOC)

deps-deb:
	$(call install_missing,$(DEPS_BUILD) $(DEPS_DEB))
## make deb           a Debian package, which installs a node that serves at once (DEB=folder)
DEB ?= $(BUILD)
deb: deps-deb
	$(Q)$(MAKE) --no-print-directory all
	$(Q)packaging/deb/build.sh $(DEB) $(MAKE)

$(BUILD)/launcher: packaging/launcher.c Makefile
	$(call say,LD,$@)
	$(Q)$(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL) -static-pie -Wl,-z,relro,-z,now -s $(LDFLAGS) -o $@ $<
install-tarball: install $(BUILD)/launcher
	install -D -m 0755 $(BUILD)/launcher $(IN)/lib/insi/launcher
	install -D -m 0644 packaging/insi.logrotate $(IN)/share/insi/insi.logrotate
	sed 's|@BIN@|$(PREFIX)/bin|' packaging/insi.init >$(IN)/share/insi/insi.init
	chmod 0755 $(IN)/share/insi/insi.init

## make tarball       an archive with all libraries, which runs in any folder of any Linux
##                    (TARBALL=folder)
TARBALL ?= $(BUILD)
tarball: deps-build
	$(if $(CC_FOR_BUILD),$(error make tarball cannot cross-build: it bundles this machine's libraries))
	$(Q)$(MAKE) --no-print-directory all
	$(Q)packaging/tarball.sh $(TARBALL) $(MAKE)

deps-dist:
	$(call install_missing,$(DEPS_BUILD) $(DEPS_DEB))
## make dist          the package, the tarball and the three client libraries, with SHA256SUMS
##                    (DIST=build/dist; needs Node.js 26, and downloads the libraries' build tools)
DIST ?= $(BUILD)/dist
dist: deps-dist
	$(if $(CC_FOR_BUILD),$(error make dist cannot cross-build: it bundles this machine's libraries))
	$(Q)$(MAKE) --no-print-directory all deps-clients-js
	$(Q)packaging/dist.sh $(DIST) $(MAKE)
