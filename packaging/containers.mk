# containers.mk - the image and its tests (included by the top Makefile).

.PHONY: image test-containers deps-image deps-containers

IMAGE := $(BUILD)/insi-image.tar
IMAGE_SOURCES := Containerfile .dockerignore Makefile packaging/deps.sh packaging/h2o.sh \
	$(shell find base insic insid-supervisor ipc procs shm packaging/image packaging/*.c)

deps-image:
	$(call install_missing,buildah debootstrap,buildah debootstrap)
deps-containers: deps-image
	$(call install_missing,$(DEPS_TEST) runc,$(NEEDS_TEST) runc)

## make image         the Containerfile, built without a registry or an engine (as root), as
##                    build/insi-image.tar for `docker load` and `podman load`
image: $(IMAGE)
$(BUILD)/image/flags: FORCE
	$(call stamp,$(CFLAGS))
# What Buildah mounts ends with the namespace.
$(IMAGE): $(IMAGE_SOURCES) $(BUILD)/image/flags | deps-image
	$(call say,IMAGE,$@)
	$(Q)[ "$$(id -u)" = 0 ] || { echo "make image needs root; or use docker or podman"; exit 1; }
	$(Q)CFLAGS=$(call quoted,$(CFLAGS)) unshare --mount --propagation private \
	    packaging/image/build.sh $(BUILD)/image $@ >$(BUILD)/image/log 2>&1 || \
	    { tail -n 30 $(BUILD)/image/log; exit 1; }

## make test-containers  the image under runc, alone and as compose.yaml runs it (as root)
test-containers: deps-containers $(IMAGE)
	$(Q)INSI_IMAGE=$(abspath $(IMAGE)) $(SUITE) pytest containers $(call PARALLEL,2) \
	    tests/containers $(PYTEST_ARGS)
