// Package notify runs the programs of the notify directive when a problem of the health summary starts or ends.
//
// Each program has a channel, with a ledger of the problems that it has been told about or has yet to be. The nodes that have the program
// choose one sender among themselves, and copy its ledger. None of this uses Raft, and a lost update causes at worst a duplicate.
//
//	channel.go   the loop of one program: its runs, their rate and their retries
//	sender.go    the choice of the sender, and the exchange of ledgers
//	ledger.go    the replicated record of each problem
//	observer.go  decides when a problem has started or ended
//	failover.go  finds the virtual IPs that move because their holder has failed
//	message.go   the JSON that a program reads
//	routes.go    "weir notify test"
package notify

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/placement"
	"github.com/weir-lb/weir/node/internal/memo"
	"github.com/weir-lb/weir/node/monitor"
)

const (
	controllerName = "notifications"
	handoverKind   = admin.FirstHandoverKind + 45
	kindFailed     = "notify_failed"
	kindFailover   = "virtual_ip_failover"
)

var problemKinds = admin.ProblemKinds{
	kindFailed: {
		Severity:  admin.Warning,
		Component: "node",
		Action:    `run "weir notify test" on the node to see the program's output`,
	},
	kindFailover: {
		Severity:  admin.Warning,
		Component: "cluster",
		Action:    "check the node that has lost the address, and its error log",
	},
}

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	Config() *config.Cluster
	NumAliveNodes() int
}

// failoverAPI is the part of failover.Service that the feature uses.
type failoverAPI interface {
	Nodes() (self placement.Node, others []placement.Node)
}

// Service implements the feature. It is safe for concurrent use.
type Service struct {
	admin.BaseFeature
	env           *admin.Env
	cluster       clusterAPI
	failover      failoverAPI
	collectHealth func(context.Context) monitor.Health
	health        memo.Value[monitor.Health] // shared by the channels
	query         *admin.Query[stateRequest, senderState]
	file          *durable.File[savedLedgers]
	failovers     failoverWatch
	reconfigured  chan struct{}

	mu        sync.Mutex
	channels  []*channel
	inherited savedLedgers // from the old process of an upgrade
}

// savedLedgers is the content of the file and of the handover.
type savedLedgers struct {
	Ledgers map[string]ledger `json:"ledgers"` // by the name of the channel
}

// New returns the Service of a node whose cluster is not open yet. collectHealth returns the health summary.
func New(env *admin.Env, cluster clusterAPI, failover failoverAPI, collectHealth func(context.Context) monitor.Health) *Service {
	s := &Service{
		env:           env,
		cluster:       cluster,
		failover:      failover,
		collectHealth: collectHealth,
		file:          durable.NewFile[savedLedgers](env.Files, "notifications.json", 1),
		reconfigured:  make(chan struct{}, 1),
	}
	s.query = admin.NewQuery(env, "notify-state", s.answerStateRequest)
	s.query.Timeout = queryTimeout
	return s
}

// ConfigChanged implements admin.ConfigListener.
func (s *Service) ConfigChanged(cfg *config.Config) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var channels []*channel
	for i, name := range channelNames(cfg.Notifiers) {
		c := findChannel(s.channels, name)
		if c == nil {
			c = newChannel(s, name)
		}
		c.configure(cfg.Notifiers[i])
		channels = append(channels, c)
	}
	if !slices.Equal(channels, s.channels) {
		s.channels = channels
		signal(s.reconfigured)
	}
}

// channelNames returns what identifies each program across nodes and reloads: its file name, numbered if it is repeated. The directory
// and the arguments may differ.
func channelNames(notifiers []*config.Notifier) (names []string) {
	uses := map[string]int{}
	for _, n := range notifiers {
		name := filepath.Base(n.Path)
		uses[name]++
		if uses[name] > 1 {
			name = fmt.Sprint(name, "/", uses[name])
		}
		names = append(names, name)
	}
	return names
}

func findChannel(channels []*channel, name string) *channel {
	if i := slices.IndexFunc(channels, func(c *channel) bool { return c.name == name }); i >= 0 {
		return channels[i]
	}
	return nil
}

func (s *Service) currentChannels() []*channel {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.channels
}

// signal wakes the receiver of a channel with a buffer of one.
func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// Controllers implements admin.Feature.
func (s *Service) Controllers() []admin.Controller {
	return []admin.Controller{{Name: controllerName, Run: s.run, PrimaryOnly: true}}
}

// run keeps a loop running for each channel and, while there is one, the watch of the virtual IPs.
func (s *Service) run(ctx context.Context) {
	var loops sync.WaitGroup
	defer loops.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	start := func(loop func(context.Context)) context.CancelFunc {
		ctx, stop := context.WithCancel(ctx)
		loops.Go(func() { s.env.Tasks.Loop(ctx.Done(), controllerName, func() { loop(ctx) }) })
		return stop
	}
	running := map[*channel]context.CancelFunc{}
	stopWatch := func() {}
	for {
		channels := s.currentChannels()
		if len(running) == 0 && len(channels) > 0 {
			s.restore(channels)
			stopWatch = start(s.watchFailovers)
		}
		for _, c := range channels {
			if running[c] == nil {
				running[c] = start(c.run)
			}
		}
		for c, stop := range running {
			if !slices.Contains(channels, c) {
				stop()
				delete(running, c)
				s.save()
			}
		}
		if len(channels) == 0 {
			stopWatch()
		}
		select {
		case <-ctx.Done():
			return
		case <-s.reconfigured:
		}
	}
}

// restore merges the ledgers of the previous process into channels.
func (s *Service) restore(channels []*channel) {
	saved, err := s.file.Load()
	if err != nil {
		s.env.Log.Logf(errorlog.Warn, 0, "cannot read which notifications were sent, so some may be repeated: %v", err)
	}
	s.mu.Lock()
	inherited := s.inherited
	s.inherited = savedLedgers{}
	s.mu.Unlock()
	for _, c := range channels {
		c.merge(saved.Ledgers[c.name])
		c.merge(inherited.Ledgers[c.name])
	}
}

// snapshotLocked returns the ledgers of all channels. The caller holds s.mu.
func (s *Service) snapshotLocked() savedLedgers {
	saved := savedLedgers{Ledgers: map[string]ledger{}}
	for _, c := range s.channels {
		saved.Ledgers[c.name] = c.copyLedger()
	}
	return saved
}

func (s *Service) save() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.file.Set(s.snapshotLocked())
}

// Handover implements admin.HandoverSource. The file alone is not enough, because a node may have no data directory.
func (s *Service) Handover() admin.Handover {
	save := func(w io.Writer) error {
		s.mu.Lock()
		saved := s.snapshotLocked()
		s.mu.Unlock()
		if len(saved.Ledgers) == 0 {
			return nil
		}
		return json.NewEncoder(w).Encode(saved)
	}
	load := func(state []byte) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		if err := json.Unmarshal(state, &s.inherited); err != nil {
			return fmt.Errorf("cannot read which notifications the old process has sent, so some may be repeated: %w", err)
		}
		return nil
	}
	return admin.Handover{Kind: handoverKind, Save: save, Load: load}
}

// Problems implements admin.Feature.
func (s *Service) Problems() (list []admin.Problem) {
	for _, c := range s.currentChannels() {
		if err := c.failure(); err != nil {
			node := s.env.SelfName()
			text := fmt.Sprintf("notification program %s fails on %s", c.name, s.subject())
			list = append(list, problemKinds.New(kindFailed, node, text, err.Error(), c.name))
		}
	}
	return list
}

// subject returns how a text refers to this node.
func (s *Service) subject() string {
	if conf := s.cluster.Config(); conf != nil {
		return "node " + conf.Node
	}
	return "this node"
}

// nodesPerStep is the number of nodes for which each periodic task of the feature waits its interval once more, because it examines them all.
const nodesPerStep = 16

func (s *Service) scaled(interval time.Duration) time.Duration {
	return interval * time.Duration(1+s.cluster.NumAliveNodes()/nodesPerStep)
}
