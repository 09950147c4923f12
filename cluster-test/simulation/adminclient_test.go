package simulation

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/monitor"
)

// proxyWithAPI is like nodetest.ProxyToApp, with the API below /api.
const proxyWithAPI = " server { listen 80; location / { proxy_pass http://app; } location /api { api write=on; } } "

// upstreamOfNewBackend starts a backend, and returns an http block that proxies to it.
func upstreamOfNewBackend(c *nodetest.Cluster, name string) string {
	return "upstream app { zone app 64k; server " + c.AddBackend(name).Addr + "; }" + proxyWithAPI
}

// startAddedNode adds a node and starts it. It is standalone if nodetest.Run has created no nodes.
func startAddedNode(c *nodetest.Cluster, http string) *nodetest.Node {
	c.T.Helper()
	n := c.AddNode()
	n.HTTP = http
	n.Start()
	return n
}

// startWithEditedConf starts a node with pairs of old and new text replaced in its configuration.
func startWithEditedConf(n *nodetest.Node, oldAndNew ...string) {
	n.WriteFile("weir.conf", strings.NewReplacer(oldAndNew...).Replace(n.Conf()))
	n.Launch()
	n.AwaitStartup()
}

func awaitCondition(c *nodetest.Cluster, what string, holds func() bool) {
	c.T.Helper()
	c.Await(what, func() error {
		if !holds() {
			return errors.New("the condition does not hold")
		}
		return nil
	})
}

// adminErrorText returns the code and text of an admin.Error, or the text of another error.
func adminErrorText(err error) string {
	var f *admin.Error
	if errors.As(err, &f) {
		return string(f.Code) + ": " + f.Error()
	}
	return fmt.Sprint(err)
}

func readNodeStatus(c *nodetest.Cluster, n *nodetest.Node) monitor.Status {
	c.T.Helper()
	status, err := n.Client().Status(c.T.Context())
	c.Must(err)
	return status
}

// countMembers returns how many nodes n lists, including itself, and how many of them are alive.
func countMembers(c *nodetest.Cluster, n *nodetest.Node) (total, alive int) {
	c.T.Helper()
	list, err := n.Client().Members(c.T.Context())
	c.Must(err)
	for _, m := range list {
		if m.Alive {
			alive++
		}
	}
	return len(list), alive
}

// findHealthProblem returns the first problem of a kind in the node's health summary, or nil.
func findHealthProblem(c *nodetest.Cluster, n *nodetest.Node, kind string) *admin.Problem {
	c.T.Helper()
	health, err := n.Client().Health(c.T.Context())
	c.Must(err)
	for _, p := range health.Problems {
		if p.Kind == kind {
			return &p
		}
	}
	return nil
}

// awaitExactProblems waits until the health summary of a node has exactly the given problems, each as "SEVERITY ID".
func awaitExactProblems(c *nodetest.Cluster, n *nodetest.Node, want ...string) {
	c.T.Helper()
	c.Await("the health summary of "+n.Name, func() error {
		health, err := n.Client().Health(c.T.Context())
		var got []string
		for _, p := range health.Problems {
			got = append(got, string(p.Severity)+" "+p.ID)
		}
		if err == nil && !slices.Equal(got, want) {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return err
	})
}

func addAppServer(c *nodetest.Cluster, n *nodetest.Node, addr string, params ...string) admin.Result {
	c.T.Helper()
	parsed, err := config.ParseParams(params)
	c.Must(err)
	result, err := n.Client().AddServer(c.T.Context(), "app", servers.AddServerRequest{Server: addr, Parameters: parsed})
	c.Must(err)
	return result
}

func setAdminState(c *nodetest.Cluster, n *nodetest.Node, upstream, server, state string) admin.Result {
	c.T.Helper()
	result, err := n.Client().EditServer(c.T.Context(), upstream, server, servers.ServerEdit{AdminState: &state})
	c.Must(err)
	return result
}

// sendAPIRequest sends a request to the API of proxyWithAPI.
func sendAPIRequest(c *nodetest.Cluster, n *nodetest.Node, method, path, body string) *http.Response {
	c.T.Helper()
	request, err := http.NewRequestWithContext(c.T.Context(), method, fmt.Sprintf("http://%v/api/%s", n.Addr, path), strings.NewReader(body))
	c.Must(err)
	client := &http.Client{Transport: &http.Transport{DialContext: c.Clients.Dial, DisableKeepAlives: true}, Timeout: time.Minute}
	response, err := client.Do(request)
	c.Must(err)
	return response
}

// requestAPI is like sendAPIRequest, and reads the response.
func requestAPI(c *nodetest.Cluster, n *nodetest.Node, method, path, body string) (status int, text string) {
	c.T.Helper()
	response := sendAPIRequest(c, n, method, path, body)
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	c.Must(err)
	return response.StatusCode, strings.TrimSpace(string(data))
}
