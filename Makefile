# `make` builds weir and runs the fast tests. `make help` lists the targets. A recipe is a few plain commands; programs
# belong in cluster-test/scripts.

GO          ?= go
STATICCHECK ?= honnef.co/go/tools/cmd/staticcheck@v0.8.2
H2SPEC      ?= github.com/summerwind/h2spec/cmd/h2spec@v2.2.1+incompatible
NFPM        ?= github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.46.3
MD2MAN      ?= github.com/cpuguy83/go-md2man/v2@v2.0.7
CYCLONEDX   ?= github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0
FUZZTIME    ?= 10s

# The go command starts the packages in this order, so those that take longest come first.
PKG ?= ./cluster-test/e2e/... ./cmd/... ./cluster-test/... ./consensus ./node/feature/rollout ./node/poolsync ./node/failover/vip ./...

# Keep these variables out of the environment of the tests.
unexport PKG TESTFLAGS
MAKEOVERRIDES =

# Stamp the commit into the binary, unless git refuses the checkout because another user owns it.
VCS := $(shell git rev-parse HEAD >/dev/null 2>&1 && echo true || echo false)

# The tests, the programs that they build (see internal/testing/testbuild), the demo and the linters all use these flags, so that each package
# is compiled once. With cmd/weir/default.pgo, every dependency would be compiled a second time. No package has debug information, which
# the linker would drop anyway.
#
# QUICK_PKG is also compiled without inlining. That halves the compile time of the control plane, where each package instantiates the
# generic types of all its imports. Do not list the request path, or the tests in lb/tests that measure its allocations.
QUICK_OWN  := api/... cluster-test/... cmd/... consensus discovery/... examples/... gossip node/... internal/testing/nodetest \
              $(addprefix lb/tests/,directives exchange observability protocols proxy upstreams)
QUICK_DEPS := $(addprefix github.com/,chromedp getkin go-json-experiment miekg osrg prometheus vishvananda zitadel) \
              go.opentelemetry.io go.yaml.in google.golang.org/grpc google.golang.org/protobuf/internal
QUICK_PKG  := $(addprefix github.com/weir-lb/weir/,$(QUICK_OWN)) $(addsuffix /...,$(QUICK_DEPS))
QUICK_COMPILE := -l -dwarf=false -c=1
BUILDFLAGS := -trimpath -pgo=off -gcflags=all=-dwarf=false $(foreach pattern,$(QUICK_PKG),'-gcflags=$(pattern)=$(QUICK_COMPILE)')
WITH_BUILDFLAGS = GOFLAGS="$$($(GO) env GOFLAGS) $(BUILDFLAGS)"
export WEIR_TEST_GOFLAGS := $(BUILDFLAGS)
export CGO_ENABLED := 0

# $(SCRIPT)/NAME.sh runs a script from the repository's root.
SCRIPT = GO='$(GO)' sh cluster-test/scripts

# Keeps tests that run as root out of the host's /var/lib/weir and /var/log/weir.
ISOLATE := sh "$(CURDIR)/cluster-test/scripts/isolate.sh"

# The timeout allows for a cold build cache, because some tests build weir. `make lint` runs vet. Results are cached, except in the
# packages that run other programs; TESTFLAGS=-count=1 runs all tests again.
TOOLEXEC    = -toolexec 'sh "$(CURDIR)/cluster-test/scripts/toolexec.sh"'
RUNTESTS    = "$(CURDIR)/bin/runtests"
TESTOPTIONS = $(BUILDFLAGS) $(TOOLEXEC) -vet=off -timeout 30m
TESTARGS    = $(GO) test $(TESTOPTIONS)
GOTEST      = $(ISOLATE) $(RUNTESTS) $(TESTARGS)

# $(call GOTEST_OF,OPTION,PACKAGES) runs the tests that an option of runtests selects. A test declares its tier with package testtier.
GOTEST_OF = $(ISOLATE) $(RUNTESTS) $(1) -packages '$(2)' $(TESTARGS)

# For the targets that select tests by name, and whose tests print their own results. It fails if no test matches.
GOTEST_SELECTED = sh "$(CURDIR)/cluster-test/scripts/require-tests.sh" $(ISOLATE) $(RUNTESTS) -stdout $(TESTARGS) -count=1

# Environments that enable the slow tests, the timed tests and the failure scenarios.
SLOW      := WEIR_SLOW_TESTS=1
TIMED     := WEIR_SLOW_TESTS=1 WEIR_TIMED_TESTS=1
SCENARIOS := WEIR_SLOW_TESTS=1 WEIR_SCENARIOS=1

.PHONY: all need-go runtests

all: build test

need-go:
	@$(SCRIPT)/require.sh go

runtests: need-go # build the program that reports on go test
	@[ -e $(RUNTESTS) ] || echo 'compiling the tests; the first run takes about 8 minutes on two cores'
	@GOWORK=off $(GO) build $(BUILDFLAGS) -buildvcs=false -o $(RUNTESTS) ./internal/testing/runtests

##@ Everyday targets
.PHONY: run build test lint test-slow

# The demo shares its compiled packages with the tests. It has a directory of its own, so that nobody installs this slower weir.
run: need-go ## Run a demo until Ctrl-C: three weir nodes in front of two backends. Set ports with HTTP_PORT, HTTPS_PORT, DASHBOARD_PORT, CLUSTER_PORT, APP1_PORT, APP2_PORT.
	@echo 'building the demo in bin/demo; that takes about 3 minutes on two cores the first time, or seconds after make test'
	@GOWORK=off $(GO) build $(BUILDFLAGS) -buildvcs=$(VCS) -ldflags=-w -o bin/demo/ ./cmd/weir ./examples/app/demo-backend ./examples/run
	@exec bin/demo/run

# Without cgo the binary is static and runs on any Linux. Without the workspace, its dependencies are those of go.mod alone.
build: need-go ## Build bin/weir.
	@echo 'building bin/weir with its CPU profile; the first build takes about 5 minutes on two cores'
	@GOWORK=off $(GO) build -trimpath -buildvcs=$(VCS) -o bin/weir ./cmd/weir

# Unless PKG is set, some packages without many fast tests are left out.
FAST_PKG = $(if $(filter file,$(origin PKG)),$$($(SCRIPT)/fast-packages.sh $(PKG)),$(PKG))

# Most tests wait for sockets and timers, so more of them run at once than there are CPUs.
test: runtests ## Run the fast tests. PKG=./lb/... selects packages and TESTFLAGS='-run Name' adds flags, here and in most other test targets.
	@$(GOTEST) -p 4 -parallel 8 $(TESTFLAGS) $(FAST_PKG)

lint: check-format vet ## Run gofmt, vet and staticcheck.
	$(WITH_BUILDFLAGS) $(GO) run $(STATICCHECK) $(PKG)

# Many slow tests run a cluster under traffic. More of them at once save no time on two CPUs, and starve the nodes until Raft times out.
test-slow: runtests ## Run the fast and the slow tests. The slow ones use real time, other programs, the last release or packages.
	@$(SLOW) $(GOTEST) -p 4 -parallel 3 $(TESTFLAGS) $(PKG)

##@ More tests of the code
.PHONY: test-smoke test-timed test-remaining race-fast race race-processes fuzz fuzz-config compare h2spec h2spec-fetch cover

test-smoke: runtests ## Run a few slow tests of what every site needs: the examples, a failover, a roll, and an upgrade from the last release.
	@$(SLOW) $(call GOTEST_OF,-tier Smoke,$(PKG)) -p 3 -parallel 3 $(TESTFLAGS)

# With -p 1, the go command does not even link another package while one runs.
test-timed: runtests ## Run the tests that limit time or saturate the CPUs, one at a time. Use an idle machine.
	@$(TIMED) $(call GOTEST_OF,-tier Timed,$(PKG)) -count=1 -p 1 -parallel 4 $(TESTFLAGS)

# CI runs this as root, after `make test` as an ordinary user. Nearly all of these tests keep processes busy, so fewer run at once.
test-remaining: runtests ## Run the tests that the file WEIR_TEST_TIMES does not list as complete, except those of race-processes.
	@$(SLOW) $(call GOTEST_OF,-remaining,$(PKG)) -p 3 -parallel 3 $(TESTFLAGS)

# This is what fits into the time of .ci/run. On two cores, `make race` would take ten minutes more.
RACE_FAST_PKG := ./lb/... ./gossip ./discovery/...
race-fast: ## Run the fast tests of the data plane, gossip and discovery with the race detector.
	@$(MAKE) --no-print-directory race SLOW= PKG='$(RACE_FAST_PKG)'

race: runtests ## Run the fast and the slow tests with the race detector, except those that only compute or start weir as a process.
	@$(SLOW) $(SCRIPT)/race.sh '$(PKG)' $(TESTOPTIONS) $(TESTFLAGS)

race-processes: runtests ## Run rollouts, upgrades, certificates, logins and Ingresses on weir processes with the race detector. Any report fails.
	@WEIR_RACE=1 $(SLOW) $(call GOTEST_OF,-tier RaceProcesses,./cluster-test/e2e/...) -p 2 -parallel 3 $(TESTFLAGS)

# With SEED, only weir's packages are instrumented, which builds much faster.
INSTRUMENT = $(if $(SEED),-gcflags='github.com/weir-lb/weir/...=-d=libfuzzer $(QUICK_COMPILE)',-fuzz .)
FUZZBUILD = $(if $(filter off,$(COVERAGE)),,$(INSTRUMENT))
fuzz: need-go ## Fuzz each target for FUZZTIME (10s). SEED=1 FUZZTIME=1000x runs a fixed number of seeded mutations. COVERAGE=off reuses the packages that the tests have compiled.
	@SEED=$(SEED) FUZZTIME=$(FUZZTIME) $(SCRIPT)/fuzz.sh '$(PKG)' $(BUILDFLAGS) $(TOOLEXEC) -vet=off -ldflags=-w $(FUZZBUILD)

fuzz-config: runtests ## Search for a request, configuration or runtime change that crashes weir or exhausts its memory. Options: SEED=1, COUNT=1000.
	@$(SLOW) CRASH_SEED=$(SEED) CRASH_COUNT=$(or $(COUNT),1000) $(GOTEST_SELECTED) -timeout 0 -run 'TestNo(Request|Configuration)Crashes' ./cluster-test/compare

compare: need-go ## Compare weir with nginx and the last release on generated cases. Options: SEED=1, COUNT=100, PARTS=nginx,standalone,ingress,cluster, BEFORE=commit or file, WEIR=the same, SHORTEN=0.
	@$(GO) build $(BUILDFLAGS) -o bin/compare ./cluster-test/compare
	@exec $(ISOLATE) bin/compare

h2spec: h2spec-fetch runtests ## Run the h2spec HTTP/2 conformance suite.
	PATH="$(CURDIR)/bin:$$PATH" WEIR_NEED_PROGRAMS=1 $(SLOW) $(GOTEST_SELECTED) -run TestH2spec ./cluster-test/e2e/traffic

h2spec-fetch: need-go # download and build it
	@GOBIN="$(CURDIR)/bin" $(GO) install $(H2SPEC)

cover: runtests ## Show the test coverage of each package. WEIR_SLOW_TESTS=1 includes the slow tests.
	$(GOTEST) -cover $(PKG)

##@ Tests of whole clusters
.PHONY: simulate test-scenarios test-matrix test-aging soak planted-bugs test-docs test-machines

# COVER=1 measures the packages of the control plane that a simulated node can run.
comma := ,
SEARCH_PKG := consensus/... gossip $(addprefix node/,capability cluster poolsync statesync/... store transport failover \
              $(addprefix failover/,localcheck placement reach readiness steering vip) \
              $(addprefix feature/,lifecycle members purge release rollout rolls sharedload))
SEARCH_COVER = $(if $(COVER),-coverpkg=$(subst $() ,$(comma),$(addprefix github.com/weir-lb/weir/,$(SEARCH_PKG))))
simulate: runtests ## Search for failures in random histories of simulated clusters. Options: TIME=10m, COUNT=100, SEED=1, CLUSTER='nodes=3', STOP=1, SHORTEN=0, COVER=1, or HISTORY=file to run one.
	@cd cluster-test/search && $(SCENARIOS) HISTORY="$(abspath $(HISTORY))" $(GOTEST_SELECTED) -timeout 0 $(SEARCH_COVER) $(TESTFLAGS) \
		-run '^$(if $(HISTORY),TestHistory,TestSearch)$$'

RUN = $(if $(SCENARIO),TestScenarios/$(SCENARIO),TestScenarios|VirtualIP|TestBGP)
test-scenarios: runtests ## Run the failure scenarios, in network namespaces if root. SCENARIO=T05 selects one; SCENARIO=T21 ROUNDS=20 repeats upgrades and restarts.
	@cd cluster-test/scenarios && $(SCENARIOS) $(GOTEST_SELECTED) -parallel 4 $(TESTFLAGS) -run '$(RUN)'

test-matrix: runtests ## Run every operation under every fault. Options: BACKEND=simulation or processes (needs root), SEED=1, CELL=regexp, SAMPLE=50, CLUSTERS=8.
	@cd cluster-test/matrix && $(SCENARIOS) $(GOTEST_SELECTED) -timeout 0 $(TESTFLAGS) -run 'TestMatrix$$'

# The heap profile is faster with short stacks.
test-aging: runtests ## Age a simulated cluster, and fail if anything grows with its history. Options: HOURS=72, NODES=3.
	@cd cluster-test/aging && $(SCENARIOS) GODEBUG=profstackdepth=32 $(GOTEST_SELECTED) -timeout 0 $(TESTFLAGS) -run '^TestNothingGrowsInDays$$'

soak: runtests ## Inject random failures into a cluster. SEED=n repeats a run; TIME=10m sets its duration.
	@cd cluster-test/scenarios && $(SCENARIOS) SEED=$(SEED) TIME=$(TIME) $(GOTEST_SELECTED) -timeout 0 -run TestSoak

planted-bugs: need-go ## Plant each bug of cluster-test/planted, and report which tests and histories find it. Options: BUG=regexp, PARTS=tests,search, TIME=15m, SEED=1.
	@$(GO) build $(BUILDFLAGS) -buildvcs=false -o bin/planted-bugs ./cluster-test/planted
	@exec bin/planted-bugs

test-docs: runtests ## Run the commands of the operations guides on test machines in network namespaces. Needs root.
	@cd cluster-test/guides && $(SCENARIOS) $(GOTEST_SELECTED) -parallel 6 -run 'TestProduction|TestVagrant|TestAnsible'

MACHINE_IMAGE := /var/tmp/weir-machine-image
test-machines: runtests machine-image ## Test the Debian package on virtual machines: reboots, power cuts, bonds, VLANs. Needs root, QEMU, mmdebstrap and faketime. DEB=file skips its build.
	@cd cluster-test/machines && WEIR_MACHINES=1 WEIR_MACHINE_IMAGE=$(MACHINE_IMAGE) DEB="$(abspath $(DEB))" $(GOTEST_SELECTED) -timeout 2h $(TESTFLAGS)

##@ Performance
.PHONY: request-cost bench profile pgo measure measure-docs

request-cost: runtests ## Check the instructions and system calls of a plain request against their budgets. UPDATE=1 sets new budgets.
	@$(SLOW) $(GOTEST_SELECTED) ./cluster-test/requestcost -v -run TestRequestCostMatchesBudget $(if $(UPDATE),-update)

bench: $(if $(WEIR),need-go,build) ## Benchmark weir against nginx and other proxies. Options: QUICK=1, CASE=name or 'rtt*', ROUNDS=n, PROXIES=weir,nginx, WEIR=file. BENCH=list lists the cases. BENCH=dns replaces the servers of a service in DNS.
	@$(GO) build -o bin/bench ./cluster-test/bench
	@exec $(ISOLATE) bin/bench $(BENCH)

profile: build ## Profile one benchmark case, for example CASE=get-1k.
	@$(GO) build -o bin/bench ./cluster-test/bench
	@exec $(ISOLATE) bin/bench profile

pgo: build ## Regenerate cmd/weir/default.pgo from the main benchmark cases, in seven minutes. Options: SECONDS=30, CASE=a,b, PGO=file.
	@$(GO) build -o bin/bench ./cluster-test/bench
	@exec $(ISOLATE) bin/bench pgo

# Some measurements run the control plane in the test, so it is compiled as in a release.
measure: build runtests ## Run the long measurements, one package at a time. Results go to bin/measurements.jsonl.
	WEIR_MEASURE=1 $(SLOW) $(GOTEST) -gcflags=all= -p 1 -count=1 -timeout 60m -v -run Measure $(PKG)

measure-docs: need-go ## Copy the results of make measure and BENCH=docs make bench into the tables of docs/reference/performance.md.
	$(GO) run ./internal/testing/measured/render bin/measurements.jsonl docs/reference/performance.md

##@ Releases and documentation
.PHONY: packages dist package-tools record-archive manifest site animation

PACKAGE = GOWORK=off $(GO) run ./cmd/package $(if $(ARCH),-arch $(ARCH)) -nfpm $(NFPM) -md2man $(MD2MAN) -cyclonedx $(CYCLONEDX)
packages: need-go ## Build .deb and .rpm packages, archives and a container image in bin/packages, for amd64 and arm64. ARCH=amd64 selects one.
	@echo 'building bin/packages; the first build takes about 5 minutes per architecture on two cores'
	@$(PACKAGE) $(PACKAGES)

dist: need-go ## Build what a release publishes in bin/dist: the packages, and apt and yum repositories. Options: ARCH=amd64, SIGNING_KEY=gpg-key-id.
	@echo 'building bin/dist; the first build takes about 5 minutes per architecture on two cores'
	@$(PACKAGE) -dist bin/dist -key "$$SIGNING_KEY" $(PACKAGES)

package-tools: need-go # download and build them
	@$(GO) run $(NFPM) --version >/dev/null
	@$(GO) run $(CYCLONEDX) version >/dev/null
	@$(GO) run $(MD2MAN) </dev/null >/dev/null

record-archive: runtests ## Record this version's stored data in cluster-test/archives/testdata, for a release. Needs iproute2, and root or user namespaces.
	@$(SLOW) WEIR_RECORD_ARCHIVE=1 $(GOTEST_SELECTED) -run '^TestRecordArchive$$' ./cluster-test/archives

manifest: runtests ## Generate examples/ingress/weir.yaml from the Helm chart.
	$(SLOW) WEIR_NEED_PROGRAMS=1 $(GOTEST) -count=1 -run TestManifestMatchesChart ./cluster-test/e2e/ingress -update

SITE_DIR := bin/site
site: need-go ## Build the manual as a static site with search, in bin/site. Needs MkDocs and its Material theme. SITE_URL=https://… adds a 404 page and a sitemap.
	@$(SCRIPT)/require.sh site
	@GOWORK=off $(GO) build $(BUILDFLAGS) -buildvcs=false -o bin/siteindex ./cmd/weir/manual/siteindex
	@PYTHONDONTWRITEBYTECODE=1 mkdocs build -f docs/site/mkdocs.yml -d "$$(realpath -m "$(SITE_DIR)")"
	@echo 'open $(SITE_DIR)/index.html in a browser'

animation: need-go ## Record the README's animation, docs/images/demo.svg, on a cluster in network namespaces. Needs root, iproute2 and nftables.
	@$(SCRIPT)/require.sh animation
	@$(MAKE) --no-print-directory runtests
	@$(SLOW) WEIR_NEED_PROGRAMS=1 WEIR_ANIMATION=1 $(GOTEST_SELECTED) -run '^TestRecordAnimation$$' ./cluster-test/animation

##@ Test machines
.PHONY: debian-root machine-image vagrant-box

DEBIAN_ROOT := /var/tmp/weir-debian-root
debian-root: ## Download the minimal Debian system on which a slow test installs weir with apt. Needs root and mmdebstrap.
	@$(SCRIPT)/debian-root.sh $(DEBIAN_ROOT)

machine-image: ## Build the Debian system of the virtual machines in /var/tmp. Needs root, QEMU and mmdebstrap.
	@sh cluster-test/machines/image.sh $(MACHINE_IMAGE)

vagrant-box: machine-image ## Build bin/debian12.box, a Vagrant box for libvirt that needs no Internet access. Needs root, QEMU, mmdebstrap and Vagrant.
	@vagrant/box.sh $(MACHINE_IMAGE) bin/debian12.box

##@ Housekeeping
.PHONY: check-format vet staticcheck tidy clean help

check-format: need-go ## Check that gofmt would change nothing.
	@$(SCRIPT)/check-format.sh

vet: need-go ## Run go vet.
	$(GO) vet $(BUILDFLAGS) $(PKG)

staticcheck: need-go # download and build it
	@$(WITH_BUILDFLAGS) $(GO) run $(STATICCHECK) -version

tidy: need-go ## Run go mod tidy in both modules.
	$(SCRIPT)/tidy.sh

clean: ## Remove build output, the kept test binaries and the files of make run.
	rm -rf bin run "$$($(GO) env GOCACHE)/weir-test-binaries"

help: ## Show this list.
	@$(SCRIPT)/help.sh Makefile
