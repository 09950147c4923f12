package audit

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/retry"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/transport"
)

// Cluster is the view of the other nodes. *admin.Env implements it.
type Cluster interface {
	SelfName() string
	Nodes() []admin.Node
	Neighbors() []admin.Node
	CallNode(ctx context.Context, n admin.Node, method string, body []byte, into any) error
	writerAPI
}

// writerAPI is the part of raftwriter.Writer that the feature uses.
type writerAPI interface {
	WriteResult(requestID string) (result admin.Result, known bool)
}

// envCluster implements Cluster.
type envCluster struct {
	*admin.Env
	writerAPI
}

// Options holds the dependencies of a Service.
type Options struct {
	Cluster Cluster
	DataDir string // if empty, the log is only in memory
	Log     *errorlog.Logger
	Tasks   *task.Supervisor
	Host    host.Host
	// LookUpOutcome asks each admin.OutcomeSource.
	LookUpOutcome func(action, requestID string) (admin.ActionResult, bool)
	// OpenLog opens the file of an audit_log directive; see errorlog.Options.
	OpenLog func(path string) (*os.File, error)
	// ForwardToPrimary, if not nil, passes a record to AddForwarded in the process that has replaced this one in an upgrade. It returns
	// false if there is none.
	ForwardToPrimary func(record json.RawMessage) bool
}

// Service implements the feature and admin.Auditor. It is safe for concurrent use.
type Service struct {
	opts    Options
	journal *journal
	outputs outputs
	peers   peers

	mu         sync.Mutex // never held during I/O
	records    *recordSet
	unresolved map[string]bool // IDs of the entries whose outcome may become known
	refusals   refusals
}

// New returns the Service of a node whose cluster is not open yet. The arguments are as in Options.
func New(env *admin.Env, writer writerAPI, openLog func(string) (*os.File, error), forwardToPrimary func(json.RawMessage) bool) *Service {
	s := newService(Options{
		Cluster:          envCluster{Env: env, writerAPI: writer},
		DataDir:          env.Cluster.DataDir(),
		Log:              env.Log,
		Tasks:            env.Tasks,
		Host:             env.Host,
		LookUpOutcome:    env.LookUpOutcome,
		OpenLog:          openLog,
		ForwardToPrimary: forwardToPrimary,
	})
	for method, handler := range s.rpcHandlers() {
		env.Cluster.HandleJSON(method, handler)
	}
	return s
}

func newService(o Options) *Service {
	return &Service{
		opts:       o,
		journal:    newJournal(o.DataDir),
		peers:      peers{byID: map[string]*peer{}},
		records:    newRecordSet(),
		unresolved: map[string]bool{},
	}
}

func (s *Service) allRecords() []*record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.records.all()
}

const (
	controllerName = "audit log"
	// A node fetches from another one every syncInterval, and more often after its start, when it may lack the whole log.
	syncInterval      = 2 * time.Second
	firstSyncInterval = 100 * time.Millisecond
	// fetchPausePerNode spaces those fetches, for each node beyond a full mesh.
	fetchPausePerNode = 100 * time.Millisecond
)

// Controllers implements admin.Feature.
func (s *Service) Controllers() []admin.Controller {
	return []admin.Controller{{Name: controllerName, Run: s.run, PrimaryOnly: true}}
}

// run saves the log and fetches from other nodes until ctx is done.
func (s *Service) run(ctx context.Context) {
	journalCtx, stopJournal := context.WithCancel(context.Background())
	journalDone := durable.Start(s.opts.Tasks, controllerName, func() error {
		if s.journal.path != "" {
			s.opts.Tasks.Loop(journalCtx.Done(), controllerName, func() { s.runJournal(journalCtx) })
		}
		return nil
	})
	defer func() {
		s.mu.Lock()
		s.endRefusalPeriod()
		s.mu.Unlock()
		stopJournal()
		_ = durable.Wait(journalDone, longWait) // an upgrade hands over what a hung disk lacks
	}()
	s.awaitLoaded(ctx, longWait)
	var pause time.Duration
	backoff := retry.Backoff{Min: firstSyncInterval, Max: syncInterval, Factor: 1.25}
	for interval := backoff.Min; ; interval = backoff.Next(interval) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(max(interval, pause)):
		}
		s.updateRefusals()
		pause = fetchPausePerNode * time.Duration(len(s.opts.Cluster.Nodes())-transport.MaxFullMeshPeers)
		s.fetchFromAny(ctx)
		s.resolve()
	}
}

// Close writes the remaining lines to each audit_log, without waiting long, and closes it.
func (s *Service) Close() error {
	s.outputs.await()
	s.setOutputs(nil)
	return nil
}

// The kinds of problems.
const (
	KindNotSaved   = "audit_not_saved"
	KindNotWritten = "audit_log"
)

var problemKinds = admin.ProblemKinds{
	KindNotSaved: {
		Severity:  admin.Warning,
		Component: "node",
		Action:    "repair the disk of the data directory; the node then saves the entries that it holds in memory",
	},
	KindNotWritten: {
		Severity:  admin.Warning,
		Component: "node",
		Action:    `repair the file or the syslog server that "audit_log" names; the node then writes the entries that are waiting`,
	},
}

// Problems implements admin.Feature.
func (s *Service) Problems() (list []admin.Problem) {
	node := s.opts.Cluster.SelfName()
	if _, _, err := s.journal.queue.status(); err != nil {
		list = append(list, problemKinds.New(KindNotSaved, node, fmt.Sprintf("node %s cannot save the audit log", node), err.Error()))
	}
	for _, out := range s.outputs.current() {
		_, dropped, err := out.queue.status()
		if err == nil {
			continue
		}
		text := fmt.Sprintf("node %s cannot write the audit log to %s", node, out)
		if dropped > 0 {
			text += ", and is dropping entries"
		}
		list = append(list, problemKinds.New(KindNotWritten, node, text, err.Error(), out.String()))
	}
	return list
}
