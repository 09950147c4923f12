# weir: build, try, test, measure. `make help` lists the targets; `make` alone builds and runs the tests.

GO          ?= go
STATICCHECK ?= honnef.co/go/tools/cmd/staticcheck@v0.8.2
H2SPEC      ?= github.com/summerwind/h2spec/cmd/h2spec@v2.2.1+incompatible
NFPM        ?= github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.46.3
MD2MAN      ?= github.com/cpuguy83/go-md2man/v2@v2.0.7
CYCLONEDX   ?= github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0
FUZZTIME    ?= 10s
PKG         ?= ./...

# Whether the binary can tell its commit: git refuses checkouts that belong to someone else.
VCS := $(shell git rev-parse HEAD >/dev/null 2>&1 && echo true || echo false)

# With cmd/weir/default.pgo all that the program imports would be compiled a second time for its tests, and for vet.
NOPGO := -pgo=off

.PHONY: all build run pages packages package-tools test cluster soak race fuzz h2spec h2spec-fetch bench compare crash measure profile lint staticcheck vet cover clean help need-go

all: build test

help: ## Show this list.
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-9s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

need-go:
	@[ -n "$$($(GO) env GOTOOLCHAIN 2>/dev/null)" ] || { \
	  echo 'Go is missing or too old: weir needs Go 1.26 or newer, from https://go.dev/dl/ (then put its bin folder into PATH).' >&2; exit 1; }

# Without cgo the binary runs on any Linux.
build: need-go ## Build bin/weir.
	@echo 'building bin/weir; the first time takes a minute or two'
	@CGO_ENABLED=0 $(GO) build -trimpath -buildvcs=$(VCS) -o bin/weir ./cmd/weir

run: build ## Try it: two Node.js servers and a cluster of three weirs in front of them, until Ctrl-C. HTTP_PORT=, HTTPS_PORT=, DASHBOARD_PORT=, CLUSTER_PORT=, APP1_PORT=, APP2_PORT= choose ports.
	@$(GO) build -o bin/twin ./examples/app/twin
	@$(GO) build -o bin/run-example ./examples/run
	@exec bin/run-example

packages: need-go ## Make packages for Debian and RPM systems and a container image, for amd64 and arm64, in bin/packages. ARCH=amd64 makes fewer.
	@echo 'making bin/packages; the first time takes some minutes'
	@$(GO) run ./cmd/package $(if $(ARCH),-arch $(ARCH)) -nfpm $(NFPM) -md2man $(MD2MAN) -cyclonedx $(CYCLONEDX) $(PACKAGES)

package-tools: need-go # fetch and build them
	@$(GO) run $(NFPM) --version >/dev/null && $(GO) run $(CYCLONEDX) version >/dev/null && $(GO) run $(MD2MAN) </dev/null >/dev/null

# With a cold build cache some packages spend minutes building weir and its earlier versions, hence the timeout.
test: need-go ## Run every test. PKG=./lb/... narrows it, here and below.
	@[ '$(PKG)' != ./... ] || echo 'running all tests, which takes some minutes'
	@$(GO) test $(NOPGO) -timeout 20m $(PKG)

# A failed check of the race detector's own, in tests in simulated time, is no finding: golang.org/issue/78156. Those packages
# run again.
race: need-go ## Run the tests with the race detector, stopping at the first race.
	@mkdir -p bin; log=bin/race.log; pkgs='$(PKG)'; \
	for try in 1 2 3; do \
	  { GORACE=halt_on_error=1 $(GO) test $(NOPGO) -timeout 20m -race $$pkgs 2>&1; echo "exit $$?"; } | tee $$log | grep -v '^exit '; \
	  grep -qx 'exit 0' $$log && exit 0; \
	  grep -q '^ThreadSanitizer: CHECK failed' $$log && ! grep -q 'DATA RACE\|^ *--- FAIL' $$log || exit 1; \
	  pkgs=$$(awk '$$1 == "FAIL" && $$2 { print $$2 }' $$log); \
	done; exit 1

# Each package is built once for all of its targets. Go's fuzzer now and then takes the end of its own time for a failure, and
# writes no failing input; that target runs again.
fuzz: need-go ## Fuzz every target for FUZZTIME (10s) each.
	@mkdir -p bin/fuzz; $(GO) list -f '{{.ImportPath}} {{.Dir}}' $(PKG) | { while read -r pkg dir; do \
	  targets=$$(sed -n 's/^func \(Fuzz[A-Za-z0-9_]*\)(.*/\1/p' "$$dir"/*_test.go 2>/dev/null); \
	  [ -n "$$targets" ] || continue; \
	  $(GO) test $(NOPGO) -c -fuzz . -o bin/fuzz/program "$$pkg" || exit 1; \
	  for target in $$targets; do \
	    echo "fuzz $$pkg $$target"; \
	    for try in 1 2 3; do \
	      out=$$(cd "$$dir" && "$(CURDIR)/bin/fuzz/program" -test.run '^$$' -test.fuzz "^$$target\$$" -test.fuzztime $(FUZZTIME) \
	        -test.fuzzcachedir "$(CURDIR)/bin/fuzz/$$pkg" 2>&1) && code=0 || code=1; \
	      echo "$$out"; \
	      [ $$code -ne 0 ] && echo "$$out" | grep -qx ' *context deadline exceeded' || break; \
	    done; \
	    [ $$code -eq 0 ] || failed="$$failed $$target"; \
	  done; \
	done; [ -z "$$failed" ] || { echo "failed:$$failed"; exit 1; }; }

cluster: need-go ## Run the failure scenarios, in network namespaces when run as root. STORY=T05 selects one; STORY=T21 ROUNDS=20 repeats upgrades and restarts.
	@cd cluster-test && WEIR_STORIES=1 $(GO) test -count=1 -parallel 2 -timeout 15m -run 'TestScenarios/$(STORY)'
	@[ -n "$(STORY)" ] || { cd cluster-test && WEIR_STORIES=1 $(GO) test -count=1 -parallel 2 -timeout 15m -run TestVirtualIP; }

pages: need-go ## Follow the operator guides on machines in network namespaces, as root.
	@cd cluster-test && WEIR_STORIES=1 $(GO) test -count=1 -timeout 15m -run 'TestProduction|TestVagrant'

soak: need-go ## Inject random failures into a cluster. SEED=n repeats a run, TIME=10m sets its length.
	@cd cluster-test && WEIR_STORIES=1 SEED=$(SEED) TIME=$(TIME) $(GO) test -count=1 -timeout 0 -run TestSoak

h2spec: h2spec-fetch ## Run the h2spec conformance suite.
	PATH="$(CURDIR)/bin:$$PATH" WEIR_NEED_PROGRAMS=1 $(GO) test -count=1 -run TestH2spec ./cluster-test

h2spec-fetch: need-go # fetch and build it
	@GOBIN="$(CURDIR)/bin" $(GO) install $(H2SPEC)

bench: build ## Measure CPU per request beside nginx and others. QUICK=1, CASE=name, ROUNDS=n, PROXIES=weir,nginx; BENCH=list names the cases.
	@$(GO) build -o bin/bench ./cluster-test/bench
	@exec bin/bench $(BENCH)

compare: build ## Compare weir with nginx on generated configurations and requests. SEED=1, COUNT=100.
	@$(GO) build -o bin/compare ./cluster-test/compare
	@exec bin/compare

crash: need-go ## Look for generated configurations in which a request ends the process or exhausts its memory. SEED=1, COUNT=1000.
	@CRASH_SEED=$(SEED) CRASH_COUNT=$(or $(COUNT),1000) $(GO) test $(NOPGO) -count=1 -timeout 0 -run TestNoRequestCrashes ./cluster-test/compare

profile: build ## Profile one case of the bench: make profile CASE=get-1k.
	@$(GO) build -o bin/bench ./cluster-test/bench
	@exec bin/bench profile

measure: build ## Run the long tests, which are left out of make test.
	WEIR_MEASURE=1 $(GO) test -count=1 -timeout 60m -v -run Measure $(PKG)

lint: vet ## Check formatting, vet and staticcheck.
	@unformatted=$$(gofmt -l $$(git ls-files '*.go')); \
	  if [ -n "$$unformatted" ]; then echo "not formatted by gofmt:"; echo "$$unformatted"; exit 1; fi
	$(GO) run $(STATICCHECK) $(PKG)

staticcheck: need-go # fetch and build it
	@$(GO) run $(STATICCHECK) -version

vet: need-go ## Run go vet.
	$(GO) vet $(NOPGO) $(PKG)

cover: need-go ## Show which part of each package the tests reach.
	$(GO) test $(NOPGO) -cover $(PKG)

clean: ## Remove what was built and what make run wrote.
	rm -rf bin run
