# containers.mk - the image and its tests (included by the top Makefile).

.PHONY: image test-containers deps-image deps-containers deps-kubernetes

IMAGE := $(BUILD)/insi-image.tar
IMAGE_SOURCES := Containerfile .dockerignore Makefile packaging/deps.sh packaging/source.sh \
	$(shell find base insic insid-supervisor ipc procs shm packaging/image packaging/*.c)

deps-image:
	$(call install_missing,buildah debootstrap,buildah debootstrap)
deps-containers: deps-image
	$(call install_missing,$(DEPS_TEST) runc etcd-server,$(NEEDS_TEST) runc etcd)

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

# Debian has neither Helm nor the servers of Kubernetes.
KUBERNETES := $(abspath $(BUILD))/kubernetes
deps-kubernetes:
	$(Q)PATH=$(KUBERNETES)/bin:$$PATH; missing=; \
	for program in helm kubectl kube-apiserver kube-controller-manager; do \
	    command -v $$program >/dev/null || missing="$$missing $$program"; done; \
	[ -z "$$missing" ] || micromamba create --yes --quiet --prefix $(KUBERNETES) \
	    --channel conda-forge kubernetes-helm kubernetes-client kubernetes-server || \
	    { echo "put micromamba on the PATH, or these programs:$$missing"; exit 1; }

HELM := $(abspath $(BUILD))/clients/helm
$(HELM)/bin/helm:
	$(call conda_env,$(HELM),kubernetes-helm)

## make test-containers  the image under runc: alone, and as compose.yaml and the Helm chart run it;
##                    and the chart in a Kubernetes API server (as root). SHORT=1: only what the
##                    chart renders
ifdef SHORT
test-containers: $(HELM)/bin/helm
	$(Q)PATH=$(HELM)/bin:$$PATH $(SUITE) pytest chart -m 'not long' tests/containers/test_chart.py \
	    $(PYTEST_ARGS)
else
test-containers: deps-containers deps-kubernetes $(IMAGE)
	$(Q)PATH=$(KUBERNETES)/bin:$$PATH \
	    INSI_IMAGE=$(abspath $(IMAGE)) $(SUITE) pytest containers $(call PARALLEL,2) \
	    tests/containers $(PYTEST_ARGS)
endif
