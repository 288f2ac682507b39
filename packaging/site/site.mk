# site.mk - builds the manual as a static site (included by the top Makefile).

SITE       := $(abspath $(BUILD))/site
SITE_TOOLS := $(abspath $(BUILD))/site-tools
SITE_ENV   := SITE_OPENAPI=$(abspath $(OPENAPI_JSON)) SITE_TYPESCRIPT=$(SITE_TOOLS)/typescript \
	SITE_MKDOCS=$(VENV)/bin/mkdocs

$(SITE_TOOLS)/node_modules/.package-lock.json: $(wildcard packaging/site/package*.json)
	$(Q)mkdir -p $(SITE_TOOLS) && cp $^ $(SITE_TOOLS)
	$(Q)cd $(SITE_TOOLS) && npm ci --ignore-scripts --no-audit --no-fund --loglevel=error >/dev/null

$(SITE_TOOLS)/typescript/README.md: $(SITE_TOOLS)/node_modules/.package-lock.json $(JS_DEPS) \
		packaging/site/typedoc.json $(JS_SOURCES)
	$(call say,TYPEDOC,clients/js)
	$(Q)$(SITE_TOOLS)/node_modules/.bin/typedoc --options packaging/site/typedoc.json --out $(@D)

.PHONY: site test-site
## make site          the manual with a search and the references of HTTP, Python and TypeScript,
##                    as static files in build/site (needs Node.js 26, and installs the rest)
site: $(VENV)/installed $(SITE_TOOLS)/typescript/README.md $(OPENAPI_JSON)
	$(call say,MKDOCS,$(BUILD)/site)
	$(Q)$(SITE_ENV) $(VENV)/bin/mkdocs build -f packaging/site/mkdocs.yml -d $(SITE)
	@echo "To read it: python3 -m http.server --bind 127.0.0.1 --directory $(BUILD)/site"

## make test-site     its search and its layout in Chromium, and that a broken link fails it
test-site: site
	$(Q)$(SITE_ENV) INSI_TEST_SITE=$(SITE) $(SUITE) pytest $@ tests/docs/test_site.py $(PYTEST_ARGS)
