# `make` builds weir and runs the fast tests. `make help` lists the targets.

GO          ?= go
STATICCHECK ?= honnef.co/go/tools/cmd/staticcheck@v0.8.2
H2SPEC      ?= github.com/summerwind/h2spec/cmd/h2spec@v2.2.1+incompatible
NFPM        ?= github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.46.3
MD2MAN      ?= github.com/cpuguy83/go-md2man/v2@v2.0.7
CYCLONEDX   ?= github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0
FUZZTIME    ?= 10s

# The go command starts the packages in this order, so those that take longest come first.
PKG ?= ./cluster-test/e2e/... ./cmd/... ./cluster-test/... ./consensus ./node/feature/rollout ./node/statesync ./node/failover/vip ./...

# Keep these variables out of the environment of the tests.
unexport PKG TESTFLAGS
MAKEOVERRIDES =

# Stamp the commit into the binary, unless git refuses the checkout because another user owns it.
VCS := $(shell git rev-parse HEAD >/dev/null 2>&1 && echo true || echo false)

# The tests, the programs that they build (see internal/testing/testbuild), the demo and the linters all use these flags, so that each package
# is compiled once. With cmd/weir/default.pgo, every dependency would be compiled a second time. The control plane is compiled without
# inlining and debug information, which halves its compile time: each of its packages instantiates the generic types of all its imports.
QUICK_COMPILE := -l -dwarf=false -c=1
BUILDFLAGS := -trimpath -pgo=off $(foreach dir,api cluster-test cmd node,'-gcflags=github.com/weir-lb/weir/$(dir)/...=$(QUICK_COMPILE)')
WITH_BUILDFLAGS = GOFLAGS="$$($(GO) env GOFLAGS) $(BUILDFLAGS)"
export WEIR_TEST_GOFLAGS := $(BUILDFLAGS)
export CGO_ENABLED := 0

# Keeps tests that run as root out of the host's /var/lib/weir and /var/log/weir.
ISOLATE := sh "$(CURDIR)/cluster-test/scripts/isolate.sh"

# The timeout allows for a cold build cache, because some tests build weir. `make lint` runs vet. Results are cached, except in the
# packages that run other programs; TESTFLAGS=-count=1 runs all tests again.
TOOLEXEC = -toolexec 'sh "$(CURDIR)/cluster-test/scripts/toolexec.sh"'
RUNTESTS = "$(CURDIR)/bin/runtests"
TESTARGS = $(GO) test $(BUILDFLAGS) $(TOOLEXEC) -vet=off -timeout 30m
GOTEST   = $(ISOLATE) $(RUNTESTS) $(TESTARGS)

# $(call GOTEST_OF,OPTION,PACKAGES) runs the tests that an option of runtests selects. A test declares its tier with package testtier.
GOTEST_OF = $(ISOLATE) $(RUNTESTS) $(1) -packages '$(2)' $(TESTARGS)

# For the targets that select tests by name, and whose tests print their own results. It fails if no test matches.
GOTEST_SELECTED = sh "$(CURDIR)/cluster-test/scripts/require-tests.sh" $(ISOLATE) $(RUNTESTS) -stdout $(TESTARGS) -count=1

# Environments that enable the slow tests, the timed tests and the failure scenarios.
SLOW      := WEIR_SLOW_TESTS=1
TIMED     := WEIR_SLOW_TESTS=1 WEIR_TIMED_TESTS=1
SCENARIOS := WEIR_SLOW_TESTS=1 WEIR_SCENARIOS=1

.PHONY: all help need-go build run animation site packages dist package-tools debian-root
.PHONY: runtests test test-slow test-remaining test-smoke test-timed race race-fast race-processes fuzz test-scenarios test-matrix test-aging simulate planted-bugs test-docs record-archive soak h2spec h2spec-fetch
.PHONY: bench pgo request-cost compare fuzz-config profile measure measure-docs manifest lint staticcheck vet check-format cover tidy clean

all: build test

help: ## Show this list.
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-15s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

need-go:
	@[ -n "$$($(GO) env GOTOOLCHAIN 2>/dev/null)" ] || { \
	  echo 'Go is missing or too old: install Go 1.26 or newer from https://go.dev/dl/ and add its bin directory to PATH.' >&2; exit 1; }

# Without cgo the binary is static and runs on any Linux. Without the workspace, its dependencies are those of go.mod alone.
build: need-go ## Build bin/weir.
	@echo 'building bin/weir with its CPU profile; the first build takes about 5 minutes on two cores'
	@GOWORK=off $(GO) build -trimpath -buildvcs=$(VCS) -o bin/weir ./cmd/weir

# The demo shares its compiled packages with the tests. It has a directory of its own, so that nobody installs this slower weir.
run: need-go ## Run a demo until Ctrl-C: three weir nodes in front of two backends. Set ports with HTTP_PORT, HTTPS_PORT, DASHBOARD_PORT, CLUSTER_PORT, APP1_PORT, APP2_PORT.
	@echo 'building the demo in bin/demo; that takes about 3 minutes on two cores the first time, or seconds after make test'
	@GOWORK=off $(GO) build $(BUILDFLAGS) -buildvcs=$(VCS) -ldflags=-w -o bin/demo/ ./cmd/weir ./examples/app/demo-backend ./examples/run
	@exec bin/demo/run

animation: need-go ## Record the README's animation, docs/images/demo.svg, on a cluster in network namespaces. Needs root, iproute2 and nftables.
	@[ "$$(id -u)" -eq 0 ] || { echo 'make animation needs root, because it creates network namespaces for a virtual IP.' >&2; exit 1; }
	@for program in ip nft nsenter; do command -v $$program >/dev/null || { \
	  echo "$$program is missing: on Debian or Ubuntu, run \"sudo apt install iproute2 nftables util-linux\"." >&2; exit 1; }; done
	@$(MAKE) --no-print-directory runtests
	@$(SLOW) WEIR_NEED_PROGRAMS=1 WEIR_ANIMATION=1 $(GOTEST_SELECTED) -run '^TestRecordAnimation$$' ./cluster-test/animation

SITE_DIR := bin/site
site: need-go ## Build the manual as a static site with search, in bin/site. Needs MkDocs and its Material theme. SITE_URL=https://… adds a 404 page and a sitemap.
	@mkdocs build --help 2>/dev/null | grep -q material || { \
	  echo 'MkDocs or its Material theme is missing: on Debian or Ubuntu, run "sudo apt install mkdocs-material".' >&2; exit 1; }
	@GOWORK=off $(GO) build $(BUILDFLAGS) -buildvcs=false -o bin/siteindex ./cmd/weir/manual/siteindex
	@PYTHONDONTWRITEBYTECODE=1 mkdocs build -f docs/site/mkdocs.yml -d "$$(realpath -m "$(SITE_DIR)")"
	@echo 'open $(SITE_DIR)/index.html in a browser'

PACKAGE = GOWORK=off $(GO) run ./cmd/package $(if $(ARCH),-arch $(ARCH)) -nfpm $(NFPM) -md2man $(MD2MAN) -cyclonedx $(CYCLONEDX)
packages: need-go ## Build .deb and .rpm packages, archives and a container image in bin/packages, for amd64 and arm64. ARCH=amd64 selects one.
	@echo 'building bin/packages; the first build takes about 5 minutes per architecture on two cores'
	@$(PACKAGE) $(PACKAGES)

dist: need-go ## Build what a release publishes in bin/dist: the packages, and apt and yum repositories. Options: ARCH=amd64, SIGNING_KEY=gpg-key-id.
	@echo 'building bin/dist; the first build takes about 5 minutes per architecture on two cores'
	@$(PACKAGE) -dist bin/dist -key "$$SIGNING_KEY" $(PACKAGES)

package-tools: need-go # download and build them
	@$(GO) run $(NFPM) --version >/dev/null && $(GO) run $(CYCLONEDX) version >/dev/null && $(GO) run $(MD2MAN) </dev/null >/dev/null

DEBIAN_ROOT := /var/tmp/weir-debian-root
debian-root: ## Download the minimal Debian system on which a slow test installs weir with apt. Needs root and mmdebstrap.
	@[ -d $(DEBIAN_ROOT) ] || { rm -rf --one-file-system $(DEBIAN_ROOT).new && \
	  mmdebstrap --quiet --variant=apt --include=systemd-sysv,sudo,curl bookworm $(DEBIAN_ROOT).new && mv $(DEBIAN_ROOT).new $(DEBIAN_ROOT); }

runtests: need-go # build the program that reports on go test
	@[ -e $(RUNTESTS) ] || echo 'compiling the tests; the first run takes about 12 minutes on two cores'
	@GOWORK=off $(GO) build $(BUILDFLAGS) -buildvcs=false -o $(RUNTESTS) ./internal/testing/runtests

# These packages of cluster-test have few or no fast tests, and take long to link. `make test` leaves them out unless PKG is set.
SLOW_PKG := aging|animation|apishape|bench|compare|e2e/ingress|machines|packaging|requestcost|scenarios|search
FAST_PKG = $(if $(filter file,$(origin PKG)),$$($(GO) list -e -find $(PKG) | grep -v -E '/cluster-test/($(SLOW_PKG))$$'),$(PKG))

# Most tests wait for sockets and timers, so more of them run at once than there are CPUs.
test: runtests ## Run the fast tests. PKG=./lb/... selects packages and TESTFLAGS='-run Name' adds flags, here and in the next three targets.
	@$(GOTEST) -p 4 -parallel 8 $(TESTFLAGS) $(FAST_PKG)

# Many slow tests run a cluster under traffic. More of them at once save no time on two CPUs, and starve the nodes until Raft times out.
test-slow: runtests ## Run the fast and the slow tests. The slow ones use real time, other programs, the last release or packages.
	@$(SLOW) $(GOTEST) -p 4 -parallel 3 $(TESTFLAGS) $(PKG)

# CI runs this as root, after `make test` as an ordinary user. Nearly all of these tests keep processes busy, so fewer run at once.
test-remaining: runtests ## Run the tests that the file WEIR_TEST_TIMES does not list as complete, except those of race-processes.
	@$(SLOW) $(call GOTEST_OF,-remaining,$(PKG)) -p 3 -parallel 3 $(TESTFLAGS)

test-smoke: runtests ## Run a few slow tests of what every site needs: the examples, a failover, a roll, and an upgrade from the last release.
	@$(SLOW) $(call GOTEST_OF,-tier Smoke,$(PKG)) -p 3 -parallel 3 $(TESTFLAGS)

# With -p 1, the go command does not even link another package while one runs.
test-timed: runtests ## Run the tests that limit time or saturate the CPUs, one at a time. Use an idle machine.
	@$(TIMED) $(call GOTEST_OF,-tier Timed,$(PKG)) -count=1 -p 1 -parallel 4 $(TESTFLAGS)

# `make race` does not compile the packages that only parse files or drive other programs.
NO_RACE_PKG := config|config/reference|cluster-test/(aging|animation|apishape|bench|compare|machines|matrix|packaging|planted|repository|search)

# The race detector crashes when two threads run timers of one testing/synctest bubble at once (golang.org/issue/78156),
# so packages that use fake time run on one thread. Their tests run one at a time, or a test that computes would starve one that uses
# real time. By default, each test binary would sleep for a second before it exits.
FAKE_TIME  := testing/(synctest|simhost|nodetest)
ONE_THREAD := -parallel 1 -cpu 1
RACE       := CGO_ENABLED=1 GORACE='halt_on_error=1 atexit_sleep_ms=0'
RACETEST    = $(RACE) $(SLOW) $(GOTEST) -race
race: runtests ## Run the fast and the slow tests with the race detector, except those that only compute or start weir as a process.
	@list=$$(CGO_ENABLED=1 $(GO) list -race -f '{{.ImportPath}} {{.TestImports}} {{.XTestImports}}' $(PKG)) && [ -n "$$list" ] || exit 1; code=0; \
	simulation=$$(echo "$$list" | cut -d ' ' -f 1 | grep '/cluster-test/simulation$$'); \
	list=$$(echo "$$list" | grep -v -E '^github.com/weir-lb/weir/($(NO_RACE_PKG)|cluster-test/simulation) '); \
	fake=$$(echo "$$list" | grep -E '$(FAKE_TIME)' | cut -d ' ' -f 1); \
	real=$$(echo "$$list" | grep -v -E '$(FAKE_TIME)' | cut -d ' ' -f 1); \
	[ -n "$$simulation$$fake$$real" ] || { echo 'NO_RACE_PKG leaves out all of these packages' >&2; exit 1; }; \
	[ -z "$$simulation" ] || $(RACE) $(SLOW) $(RUNTESTS) -tier Race -packages $$simulation $(TESTARGS) -race $(ONE_THREAD) $(TESTFLAGS) & \
	[ -z "$$fake" ] || $(RACETEST) -p 4 $(ONE_THREAD) $(TESTFLAGS) $$fake || code=1; \
	wait $$! || code=1; \
	[ -z "$$real" ] || $(RACETEST) -p 3 -parallel 4 $(TESTFLAGS) $$real || code=1; \
	exit $$code

# This is what fits into the time of .ci/run. On two cores, `make race` would take ten minutes more.
RACE_FAST_PKG := ./lb/... ./gossip ./discovery/...
race-fast: ## Run the fast tests of the data plane, gossip and discovery with the race detector.
	@$(MAKE) --no-print-directory race SLOW= PKG='$(RACE_FAST_PKG)'

race-processes: runtests ## Run rollouts, upgrades, certificates, logins and Ingresses on weir processes with the race detector. Any report fails.
	@WEIR_RACE=1 $(SLOW) $(call GOTEST_OF,-tier RaceProcesses,./cluster-test/e2e/...) -p 2 -parallel 3 $(TESTFLAGS)

# Each package is built once for all its targets. With SEED the mutator is seeded, one worker starts from the seed corpus alone,
# and only weir's packages are instrumented, which also builds much faster. When a duration expires, Go's fuzzer sometimes
# reports "context deadline exceeded" without a failing input; that is not a failure.
INSTRUMENT = $(if $(SEED),-gcflags='github.com/weir-lb/weir/...=-d=libfuzzer $(QUICK_COMPILE)',-fuzz .)
FUZZBUILD = $(if $(filter off,$(COVERAGE)),,$(INSTRUMENT))
FUZZCACHE = $(CURDIR)/bin/fuzz/$(if $(SEED),seeded,cache)
fuzz: need-go ## Fuzz each target for FUZZTIME (10s). SEED=1 FUZZTIME=1000x runs a fixed number of seeded mutations. COVERAGE=off reuses the packages that the tests have compiled.
	@list=$$($(GO) list -f '{{.ImportPath}} {{.Dir}}' $(PKG)) && [ -n "$$list" ] || exit 1; \
	rm -rf bin/fuzz/seeded; mkdir -p bin/fuzz; echo "$$list" | { while read -r pkg dir; do \
	  targets=$$(sed -n 's/^func \(Fuzz[A-Za-z0-9_]*\)(.*/\1/p' "$$dir"/*_test.go 2>/dev/null); \
	  [ -n "$$targets" ] || continue; \
	  $(GO) test $(BUILDFLAGS) $(TOOLEXEC) -vet=off -ldflags=-w -c $(FUZZBUILD) -o bin/fuzz/test "$$pkg" || exit 1; \
	  for target in $$targets; do \
	    echo "fuzz $$pkg $$target"; \
	    out=$$(cd "$$dir" && $(if $(SEED),GODEBUG=fuzzseed=$(SEED)) "$(CURDIR)/bin/fuzz/test" -test.run '^$$' -test.fuzz "^$$target\$$" \
	      -test.fuzztime $(FUZZTIME) -test.fuzzcachedir "$(FUZZCACHE)/$$pkg" $(if $(SEED),-test.parallel 1 -test.fuzzminimizetime 0) 2>&1) || \
	      { echo "$$out" | grep -qx ' *context deadline exceeded' && ! echo "$$out" | grep -q 'Failing input'; } || \
	      { echo "$$out"; (cd "$$dir" && cat $$(echo "$$out" | sed -n 's/.*Failing input written to //p') </dev/null); failed="$$failed $$target"; }; \
	  done; \
	done; [ -z "$$failed" ] || { echo "failed:$$failed"; exit 1; }; }

RUN = $(if $(SCENARIO),TestScenarios/$(SCENARIO),TestScenarios|VirtualIP|TestBGP)
test-scenarios: runtests ## Run the failure scenarios, in network namespaces if root. SCENARIO=T05 selects one; SCENARIO=T21 ROUNDS=20 repeats upgrades and restarts.
	@cd cluster-test/scenarios && $(SCENARIOS) $(GOTEST_SELECTED) -parallel 4 $(TESTFLAGS) -run '$(RUN)'

test-matrix: runtests ## Run every operation under every fault. Options: BACKEND=simulation or processes (needs root), SEED=1, CELL=regexp, SAMPLE=50, CLUSTERS=8.
	@cd cluster-test/matrix && $(SCENARIOS) $(GOTEST_SELECTED) -timeout 0 $(TESTFLAGS) -run 'TestMatrix$$'

# The heap profile is faster with short stacks.
test-aging: runtests ## Age a simulated cluster, and fail if anything grows with its history. Options: HOURS=72, NODES=3.
	@cd cluster-test/aging && $(SCENARIOS) GODEBUG=profstackdepth=32 $(GOTEST_SELECTED) -timeout 0 $(TESTFLAGS) -run '^TestNothingGrowsInDays$$'

simulate: runtests ## Search for failures in random histories of simulated clusters. Options: TIME=10m, COUNT=100, SEED=1, CLUSTER='nodes=3', STOP=1, SHORTEN=0, or HISTORY=file to run one.
	@cd cluster-test/search && $(SCENARIOS) HISTORY="$(abspath $(HISTORY))" $(GOTEST_SELECTED) -timeout 0 $(TESTFLAGS) -run '^$(if $(HISTORY),TestHistory,TestSearch)$$'

planted-bugs: need-go ## Plant each bug of cluster-test/planted, and report which tests and histories find it. Options: BUG=regexp, PARTS=tests,search, TIME=15m, SEED=1.
	@$(GO) build $(BUILDFLAGS) -buildvcs=false -o bin/planted-bugs ./cluster-test/planted
	@exec bin/planted-bugs

test-docs: runtests ## Run the commands of the operations guides on test machines in network namespaces. Needs root.
	@cd cluster-test/guides && $(SCENARIOS) $(GOTEST_SELECTED) -parallel 6 -run 'TestProduction|TestVagrant|TestAnsible'

record-archive: runtests ## Record this version's stored data in cluster-test/archives/testdata, for a release. Needs iproute2, and root or user namespaces.
	@$(SLOW) WEIR_RECORD_ARCHIVE=1 $(GOTEST_SELECTED) -run '^TestRecordArchive$$' ./cluster-test/archives

.PHONY: machine-image test-machines vagrant-box
MACHINE_IMAGE := /var/tmp/weir-machine-image
machine-image: ## Build the Debian system of the virtual machines in /var/tmp. Needs root, QEMU and mmdebstrap.
	@sh cluster-test/machines/image.sh $(MACHINE_IMAGE)

test-machines: runtests machine-image ## Test the Debian package on virtual machines: reboots, power cuts, bonds, VLANs. Needs root, QEMU, mmdebstrap and faketime. DEB=file skips its build.
	@cd cluster-test/machines && WEIR_MACHINES=1 WEIR_MACHINE_IMAGE=$(MACHINE_IMAGE) DEB="$(abspath $(DEB))" $(GOTEST_SELECTED) -timeout 2h $(TESTFLAGS)

vagrant-box: machine-image ## Build bin/debian12.box, a Vagrant box for libvirt that needs no Internet access. Needs root, QEMU, mmdebstrap and Vagrant.
	@vagrant/box.sh $(MACHINE_IMAGE) bin/debian12.box

soak: runtests ## Inject random failures into a cluster. SEED=n repeats a run; TIME=10m sets its duration.
	@cd cluster-test/scenarios && $(SCENARIOS) SEED=$(SEED) TIME=$(TIME) $(GOTEST_SELECTED) -timeout 0 -run TestSoak

h2spec: h2spec-fetch runtests ## Run the h2spec HTTP/2 conformance suite.
	PATH="$(CURDIR)/bin:$$PATH" WEIR_NEED_PROGRAMS=1 $(SLOW) $(GOTEST_SELECTED) -run TestH2spec ./cluster-test/e2e/traffic

h2spec-fetch: need-go # download and build it
	@GOBIN="$(CURDIR)/bin" $(GO) install $(H2SPEC)

bench: $(if $(WEIR),need-go,build) ## Benchmark weir against nginx and other proxies. Options: QUICK=1, CASE=name or 'rtt*', ROUNDS=n, PROXIES=weir,nginx, WEIR=file. BENCH=list lists the cases.
	@$(GO) build -o bin/bench ./cluster-test/bench
	@exec $(ISOLATE) bin/bench $(BENCH)

pgo: build ## Regenerate cmd/weir/default.pgo from the main benchmark cases, in seven minutes. Options: SECONDS=30, CASE=a,b, PGO=file.
	@$(GO) build -o bin/bench ./cluster-test/bench
	@exec $(ISOLATE) bin/bench pgo

request-cost: runtests ## Check the instructions and system calls of a plain request against their budgets. UPDATE=1 sets new budgets.
	@$(SLOW) $(GOTEST_SELECTED) ./cluster-test/requestcost -v -run TestRequestCostMatchesBudget $(if $(UPDATE),-update)

compare: need-go ## Compare weir with nginx and the last release on generated cases. Options: SEED=1, COUNT=100, PARTS=nginx,standalone,ingress,cluster, BEFORE=commit or file, WEIR=the same, SHORTEN=0.
	@$(GO) build $(BUILDFLAGS) -o bin/compare ./cluster-test/compare
	@exec $(ISOLATE) bin/compare

fuzz-config: runtests ## Search for a request, configuration or runtime change that crashes weir or exhausts its memory. Options: SEED=1, COUNT=1000.
	@$(SLOW) CRASH_SEED=$(SEED) CRASH_COUNT=$(or $(COUNT),1000) $(GOTEST_SELECTED) -timeout 0 -run 'TestNo(Request|Configuration)Crashes' ./cluster-test/compare

profile: build ## Profile one benchmark case, for example CASE=get-1k.
	@$(GO) build -o bin/bench ./cluster-test/bench
	@exec $(ISOLATE) bin/bench profile

# Some measurements run the control plane in the test, so it is compiled as in a release.
measure: build runtests ## Run the long measurements, one package at a time. Results go to bin/measurements.jsonl.
	WEIR_MEASURE=1 $(SLOW) $(GOTEST) -gcflags=all= -p 1 -count=1 -timeout 60m -v -run Measure $(PKG)

measure-docs: need-go ## Copy the results of make measure and BENCH=docs make bench into the tables of docs/reference/performance.md.
	$(GO) run ./internal/testing/measured/render bin/measurements.jsonl docs/reference/performance.md

manifest: runtests ## Generate examples/ingress/weir.yaml from the Helm chart.
	$(SLOW) WEIR_NEED_PROGRAMS=1 $(GOTEST) -count=1 -run TestManifestMatchesChart ./cluster-test/e2e/ingress -update

lint: check-format vet ## Run gofmt, vet and staticcheck.
	$(WITH_BUILDFLAGS) $(GO) run $(STATICCHECK) $(PKG)

check-format: need-go ## Check that gofmt would change nothing.
	@unformatted=$$(gofmt -l $$(git ls-files '*.go')); \
	  if [ -n "$$unformatted" ]; then echo "not formatted by gofmt:"; echo "$$unformatted"; exit 1; fi

staticcheck: need-go # download and build it
	@$(WITH_BUILDFLAGS) $(GO) run $(STATICCHECK) -version

vet: need-go ## Run go vet.
	$(GO) vet $(BUILDFLAGS) $(PKG)

cover: runtests ## Show the test coverage of each package. WEIR_SLOW_TESTS=1 includes the slow tests.
	$(GOTEST) -cover $(PKG)

# go mod tidy ignores go.work, so cluster-test needs a temporary replacement to find the main module.
tidy: need-go ## Run go mod tidy in both modules.
	$(GO) mod tidy
	cd cluster-test && $(GO) mod edit -replace github.com/weir-lb/weir=.. && { $(GO) mod tidy; code=$$?; \
	  $(GO) mod edit -dropreplace github.com/weir-lb/weir -droprequire github.com/weir-lb/weir; exit $$code; }

clean: ## Remove build output, the kept test binaries and the files of make run.
	rm -rf bin run "$$($(GO) env GOCACHE)/weir-test-binaries"
