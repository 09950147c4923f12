// Package ingresscontroller makes a node an Ingress controller. Each replica watches the API server itself (watch.go), has package
// ingress translate the objects, and reloads if the result has changed (controller.go). Endpoints and certificates reach the balancer
// without a reload. The replica that holds a Lease (lease.go) writes the status of Ingresses (status.go) and Events (event.go).
//
// Replicas that form a weir cluster also have a Replica (replica.go). It gives up the traffic of one that has lost the API server
// (freshness.go). In a StatefulSet it does an operator's work too; see membership.go.
package ingresscontroller

import (
	"context"
	"crypto/tls"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/ingress"
	"github.com/weir-lb/weir/node/ingress/ingressmetrics"
)

// Options is what the command line sets.
type Options struct {
	ingress.Options
	API *discovery.KubernetesAPI

	UpdateStatus     bool
	PublishService   kube.Ref // the Service whose addresses go into the status; may be zero
	PublishAddresses []string // the addresses themselves
	Lease            kube.Ref // if zero, this replica always writes
	Identity         string   // of this replica

	Metrics ingressmetrics.Options
}

// Node is what a Controller needs of its node.
type Node struct {
	// Reload makes the node load Controller.Config.
	Reload       func(ctx context.Context) error
	Certificates *tlsconfig.ManagedStore
	Log          *errorlog.Logger
	Tasks        *task.Supervisor
	Traffic      TrafficSource
	Version      string
}

// Controller implements admin.Feature.
type Controller struct {
	admin.BaseFeature
	opts      Options
	node      Node
	objects   *objectStore
	endpoints *discovery.ServiceEndpoints
	metrics   metricState

	config        atomic.Pointer[config.Generated]
	active        atomic.Pointer[activeState]
	loadErr       atomic.Pointer[error] // why the last translation is not in effect
	writeErr      atomic.Pointer[error]
	isLeader      atomic.Bool
	writeWanted   chan struct{}
	onFirstRoutes atomic.Pointer[func()]

	// The translation loop owns these.
	selfSigned func() (*tls.Certificate, error)
	installed  map[string]*tls.Certificate
	logged     map[string]bool
}

// activeState is the translation that is in effect, and the objects that it was made from.
type activeState struct {
	*ingress.Translation
	objects *kube.Objects
}

// New returns a Controller that has not started.
func New(o Options, n Node) *Controller {
	c := &Controller{
		opts:        o,
		node:        n,
		endpoints:   &discovery.ServiceEndpoints{IsAllowed: ingress.IsAllowedDestination},
		writeWanted: make(chan struct{}, 1),
		selfSigned:  sync.OnceValues(newSelfSignedCertificate),
		installed:   map[string]*tls.Certificate{},
	}
	c.objects = newObjectStore(&c.opts, c.writeWanted)
	c.metrics.start(o.Metrics, n.Traffic)
	return c
}

// Endpoints returns the provider for the discovery block ingress.ProviderName.
func (c *Controller) Endpoints() discovery.Provider { return c.endpoints }

// Config returns the blocks that the node must run, or nil before the first complete list of objects.
func (c *Controller) Config() *config.Generated { return c.config.Load() }

// Controllers implements admin.Feature.
func (c *Controller) Controllers() []admin.Controller {
	return []admin.Controller{
		{Name: "Kubernetes watches", Run: c.runWatches},
		{Name: "Ingress translation", Run: c.runTranslation},
		{Name: "Ingress leader election", Run: c.runElection},
		{Name: "Ingress status and Events", Run: c.runWriter},
	}
}

const (
	// settleDelay lets the other objects of one "kubectl apply" arrive.
	settleDelay = 20 * time.Millisecond
	// retryInterval is the pause after a load has failed, for instance for a lack of file descriptors.
	retryInterval = 5 * time.Second
)

func (c *Controller) runTranslation(ctx context.Context) {
	translator, err := ingress.NewTranslator(c.opts.Options, false, c.node.Certificates.ParseKeyPair)
	if err != nil {
		c.setLoadErr(err)
		<-ctx.Done()
		return
	}
	defer translator.Close()
	var dependencies map[ingress.Dependency]bool // nil means that a translation is due
	for c.awaitChangeOrRetry(ctx, dependencies) && tick.Sleep(ctx, settleDelay) {
		began := time.Now()
		objects := c.objects.snapshot()
		result, err := translator.Translate(objects, func(t *ingress.Translation) error { return c.load(ctx, t) })
		if ctx.Err() != nil {
			return
		}
		dependencies = result.Dependencies
		c.setLoadErr(errors.Join(err, result.SettingsErr))
		pause := time.Since(began) / 2 // so that a stream of changes leaves a third of a CPU, and each reload takes many
		switch _, needsEdit := errors.AsType[*ingress.SettingsError](err); {
		case err == nil:
			c.activate(&activeState{Translation: result, objects: objects})
		case !needsEdit:
			dependencies = nil
			pause = retryInterval
		}
		tick.Sleep(ctx, min(pause, retryInterval))
	}
}

// awaitChangeOrRetry also returns when a key that has failed to load is due for another attempt. It returns false if ctx is done.
func (c *Controller) awaitChangeOrRetry(ctx context.Context, dependencies map[ingress.Dependency]bool) bool {
	s := c.active.Load()
	if s == nil || s.RetryAt.IsZero() {
		return c.objects.awaitChange(ctx, dependencies)
	}
	limited, cancel := context.WithDeadline(ctx, s.RetryAt)
	defer cancel()
	c.objects.awaitChange(limited, dependencies)
	return ctx.Err() == nil
}

// load installs the certificates of a translation, and reloads if its directives are new.
func (c *Controller) load(ctx context.Context, t *ingress.Translation) error {
	if err := c.installCertificates(t.Certificates); err != nil {
		return err
	}
	c.metrics.prepare(t)
	if active := c.active.Load(); active != nil && active.Digest == t.Digest {
		t.Config = active.Config // keep only one copy
		return nil
	}
	previous := c.config.Swap(t.Config)
	err := c.node.Reload(ctx)
	if err != nil {
		c.config.Store(previous)
		return err
	}
	c.metrics.reloads.Add(1)
	return nil
}

func (c *Controller) activate(s *activeState) {
	if c.active.Swap(s) == nil {
		c.logf(errorlog.Notice, "the first list of objects is in effect")
		if report := c.onFirstRoutes.Load(); report != nil {
			(*report)()
		}
	}
	c.metrics.commit()
	c.forgetCertificates(s.Certificates)
	c.logFindings(s.Translation)
	notify(c.writeWanted)
}

// logFindings logs what needs attention and has not before.
func (c *Controller) logFindings(t *ingress.Translation) {
	before := c.logged
	c.logged = map[string]bool{}
	log := func(level errorlog.Level, text string) {
		if !before[text] {
			c.logf(level, "%s", text)
		}
		c.logged[text] = true
	}
	if t.CertificateErr != nil {
		log(errorlog.Warn, "using a self-signed default certificate: "+t.CertificateErr.Error())
	}
	for _, r := range t.Reports {
		for _, f := range worstFindings(r) {
			level := errorlog.Warn
			if f.Outcome == ingress.Closed {
				level = errorlog.Error
			}
			log(level, r.Kind+" "+r.Ref().String()+": "+string(f.Outcome)+": "+f.String())
		}
	}
}

func (c *Controller) setLoadErr(err error) {
	if err != nil {
		c.metrics.loadErrors.Add(1)
	}
	if recordError(&c.loadErr, err) {
		c.logf(errorlog.Error, "cannot apply the current objects: %v", err)
	}
}

// recordError stores err, which may be nil, and reports whether it is an error with a new text.
func recordError(at *atomic.Pointer[error], err error) (isNew bool) {
	if err == nil {
		at.Store(nil)
		return false
	}
	old := at.Swap(&err)
	return old == nil || (*old).Error() != err.Error()
}

func (c *Controller) logf(level errorlog.Level, format string, args ...any) {
	c.node.Log.Logf(level, 0, "ingress: "+format, args...)
}

func notify(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
