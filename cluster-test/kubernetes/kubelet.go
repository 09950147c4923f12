package kubernetes

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/tick"
)

const (
	nodeName     = "node"
	syncInterval = 200 * time.Millisecond
)

// kubelet binds every pod to the only node, and runs it. It restarts no container.
type kubelet struct {
	images map[string]string

	mu   sync.Mutex
	pods []*Pod // all that it has started
}

// podObject has the fields of a pod that the kubelet uses.
type podObject struct {
	Metadata struct {
		Name, Namespace, UID string
		Labels               map[string]string
		DeletionTimestamp    time.Time
	}
	Spec struct {
		NodeName, ServiceAccountName string
		SecurityContext              struct{ RunAsUser, RunAsGroup int }
		Containers                   []container
		Volumes                      []volume
	}
}

func (o *podObject) path() string { return Path("v1", "Pod", o.Metadata.Namespace, o.Metadata.Name) }

// AddImage adds the program of an image. No pod may be starting meanwhile.
func (c *Cluster) AddImage(name, program string) { c.kubelet.images[name] = program }

func (c *Cluster) startKubelet(images map[string]string) {
	c.kubelet.images = images
	c.Must(c.Apply("", "{apiVersion: v1, kind: Node, metadata: {name: "+nodeName+"}}"))
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for tick.Sleep(ctx, syncInterval) {
			var list struct{ Items []*podObject }
			if c.Call(http.MethodGet, "/api/v1/pods", nil, &list) == nil {
				c.syncPods(list.Items)
			}
		}
	})
	c.T.Cleanup(func() {
		cancel()
		running.Wait()
		for _, p := range c.kubelet.pods {
			p.process.Stop(syscall.SIGKILL, harness.Timeout)
			if log := p.Log(); c.T.Failed() && log != "" {
				c.T.Logf("the end of the log of pod %s:\n%s", p.Name, log[max(len(log)-2500, 0):])
			}
		}
	})
}

// syncPods ignores the errors of the API server, because the next round repeats what is missing.
func (c *Cluster) syncPods(objects []*podObject) {
	for _, o := range objects {
		i := slices.IndexFunc(c.kubelet.pods, func(p *Pod) bool { return p.object.Metadata.UID == o.Metadata.UID })
		isDeleted := !o.Metadata.DeletionTimestamp.IsZero()
		switch {
		case isDeleted && (i < 0 || c.kubelet.pods[i].terminate(o.Metadata.DeletionTimestamp)):
			_ = c.Call(http.MethodDelete, o.path(), Object{"gracePeriodSeconds": 0, "preconditions": Object{"uid": o.Metadata.UID}}, nil)
		case isDeleted:
		case o.Spec.NodeName == "":
			_ = c.Call(http.MethodPost, o.path()+"/binding", Object{"metadata": Object{"name": o.Metadata.Name}, "target": Object{"name": nodeName}}, nil)
		case i >= 0:
			c.reportStatus(c.kubelet.pods[i])
		default:
			c.addPod(o)
		}
	}
}

func (c *Cluster) addPod(o *podObject) {
	const firstAddress = 10
	p, err := c.startPod(o, fmt.Sprint("10.77.0.", firstAddress+len(c.kubelet.pods)))
	if err != nil {
		c.T.Errorf("cannot start pod %s: %v", o.Metadata.Name, err)
		return
	}
	c.kubelet.mu.Lock()
	defer c.kubelet.mu.Unlock()
	c.kubelet.pods = append(c.kubelet.pods, p)
}

// reportStatus probes a pod until it is ready. It then stays so while its process runs.
func (c *Cluster) reportStatus(p *Pod) {
	isReady := !p.HasExited() && (p.isReady.Load() || p.passesProbe())
	if p.hasStatus && isReady == p.isReady.Load() {
		return
	}
	ip := p.Host.Addr.String()
	condition := Object{"type": "Ready", "status": map[bool]string{false: "False", true: "True"}[isReady], "lastTransitionTime": time.Now().UTC()}
	status := Object{"phase": "Running", "podIP": ip, "podIPs": []Object{{"ip": ip}}, "conditions": []Object{condition}}
	if c.Call(http.MethodPatch, p.object.path()+"/status", Object{"status": status}, nil) == nil {
		p.hasStatus = true
		p.isReady.Store(isReady)
	}
}

// Pods returns the running pods of a namespace whose names have a prefix, and that are not terminating.
func (c *Cluster) Pods(namespace, prefix string) (list []*Pod) {
	c.kubelet.mu.Lock()
	defer c.kubelet.mu.Unlock()
	for _, p := range c.kubelet.pods {
		if p.object.Metadata.Namespace == namespace && strings.HasPrefix(p.Name, prefix) && !p.HasExited() && !p.isTerminating.Load() {
			list = append(list, p)
		}
	}
	return list
}

// AwaitPods waits until Pods returns exactly count pods, which are all ready, and none of which is in old.
func (c *Cluster) AwaitPods(ctx context.Context, namespace, prefix string, count int, old ...*Pod) (list []*Pod, err error) {
	check := func() error {
		list = c.Pods(namespace, prefix)
		if len(list) != count || slices.ContainsFunc(list, func(p *Pod) bool { return !p.IsReady() || slices.Contains(old, p) }) {
			return fmt.Errorf("%s has %d pods %s, but not %d new and ready ones", namespace, len(list), prefix, count)
		}
		return nil
	}
	err = harness.WaitFor(ctx, check)
	if err != nil && len(old) > 0 { // a rolling update takes several steps
		err = harness.WaitFor(ctx, check)
	}
	return list, err
}
