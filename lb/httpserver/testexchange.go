package httpserver

import (
	"cmp"
	"net/http"
	"os"
	"sync"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/configblocks"
	"github.com/weir-lb/weir/lb/dryrun"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
)

// dryRunPool lets the replay of a log reuse its exchanges.
var dryRunPool = sync.Pool{New: func() any { return &dryRunExchange{} }}

// testClient supplies the request body and records the response of a dry run for "weir config test".
type testClient struct {
	*dryRunExchange
	test *dryrun.Exchange
}

// ReadIfComplete implements request.BodySource.
func (c *testClient) ReadIfComplete() ([]byte, bool) { return []byte(c.test.Request.Body), true }

// WriteHeader implements request.ResponseWriter.
func (c *testClient) WriteHeader() error {
	if err := c.dryRunExchange.WriteHeader(); err != nil {
		return err
	}
	r := &c.r
	p := &r.Response
	p.MustWriteOnRequestGoroutine = true // a spool could create a file
	result := &c.test.Result
	result.HasResponse = true
	result.Status = p.Status
	if c.test.Request.RouteOnly {
		p.NoBody = true
		return nil
	}
	_, result.Header = dryrun.SplitHeader(http1.AppendResponseHeader(nil, r, &http1.ResponseHeaderOptions{
		Server:         c.serverToken(),
		Date:           c.dateHeader(),
		Chunked:        p.Length < 0 && !p.NoBody && c.loc.Conf.ChunkedTransferEncoding,
		KeepAlive:      !p.CloseConn && !c.noKeepalive && http1.WantsKeepAlive(r),
		KeepAliveValue: c.loc.KeepaliveHeader,
	}))
	r.Out = c.loc.Filters.WrapBodyWriter(r, c)
	return nil
}

// Write implements request.ResponseWriter.
func (c *testClient) Write(p []byte) error {
	result := &c.test.Result
	switch {
	case c.r.Response.NoBody:
	case len(result.Body)+len(p) > dryrun.MaxBodySize:
		result.BodyIsCut = true
		return request.ErrClientClosed
	default:
		result.Body = append(result.Body, p...)
	}
	return nil
}

// TryWrite implements request.ResponseWriter.
func (c *testClient) TryWrite(p []byte) (pending bool, err error) { return false, c.Write(p) }

// SendFile implements request.ResponseWriter.
func (c *testClient) SendFile(f *os.File, offset, n int64) error {
	if c.r.Response.NoBody {
		return nil
	}
	return c.copyFile(c, f, offset, n)
}

// Tunnel implements request.ResponseWriter. The test ends with the response header.
func (c *testClient) Tunnel() (request.Tunnel, bool) {
	_ = c.WriteHeader() // runPhases handles a failed variable
	return nil, false
}

// testResult returns where a test's own request records its route. It is nil for subrequests and outside of tests.
func (x *exchange) testResult() *dryrun.Result {
	if e := x.r.Explanation; e != nil && e.Test != nil && x.r.Parent == nil {
		return &e.Test.Result
	}
	return nil
}

func (x *exchange) recordTestServer() {
	if result := x.testResult(); result != nil {
		result.Server = string(x.srv.Name)
		result.ServerConf = x.srv.Conf
		result.ServerLine = x.srv.Conf.Pos.Line
		result.ChecksCredentials = x.srv.VerifiesClients()
	}
}

func (x *exchange) recordTestLocation() {
	conf := x.loc.Conf
	e := x.r.Explanation
	if e == nil || e.Test == nil {
		return
	}
	if conf.Kind == config.MatchIfBlock || conf.Kind == config.MatchLimitExcept {
		return
	}
	result := &e.Test.Result
	name := configblocks.LocationName(conf)
	result.Locations = append(result.Locations, name)
	isErrorPage := x.statsSeries != nil
	if x.r.Parent != nil || isErrorPage {
		return
	}
	result.Location = name
	result.FirstLocation = cmp.Or(result.FirstLocation, name)
	if limit := conf.ClientMaxBodySize; limit != 0 && conf.Kind != config.MatchNamed {
		result.BodyLimit = min(cmp.Or(result.BodyLimit, limit), limit)
	}
}

func (x *exchange) recordTestLimit(rejection *config.LimitRejection) {
	if result := x.testResult(); result != nil {
		result.LimitStatuses = append(result.LimitStatuses, cmp.Or(rejection.Status, http.StatusServiceUnavailable))
	}
}

// finishTest completes the result of a test, and frees x.
func (x *dryRunExchange) finishTest() {
	result := x.testResult()
	result.Steps = x.r.Explanation.Lines
	result.UsesCache = x.r.Explanation.CacheZone != ""
	if !result.HasResponse && x.r.Response.Aborted {
		result.Status = x.r.Response.Status
	}
	x.r.Release()
	x.clearRefs()
	x.conn = conn{}
	dryRunPool.Put(x)
}
