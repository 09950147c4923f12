// Package dryrun describes a request of "weir config test" and its result. Such a request takes the path of "weir explain", and then
// gets a response from a stand-in for its backend.
package dryrun

import (
	"net/netip"
	"strings"

	"github.com/weir-lb/weir/config"
)

// Request is a client's request, and the replies of the stand-in backends.
type Request struct {
	Method string
	URL    string
	Header []string // each "Name: value"
	Body   string
	Client netip.Addr

	Authenticated bool // every check of a password, token, session or client certificate succeeds
	RouteOnly     bool // the result needs no steps, headers or bodies

	Reply, SubrequestReply Reply

	Files *Files // if set, they replace the static files of this machine
}

// Reply is the response of a stand-in backend.
type Reply struct {
	Status int      // 0 means 200
	Header []string // each "Name: value"
	Body   string
}

// Field is a header, or a parameter of FastCGI, uwsgi or SCGI.
type Field struct{ Name, Value string }

// BackendRequest is what a stand-in backend has received.
type BackendRequest struct {
	Upstream    string   // the name of an upstream block, or an address
	Addresses   []string // of the upstream's servers as configured, with their ports; none if only a node knows them
	Method, URI string
	Header      []Field
	Params      []Field
	Body        string
}

// MaxBodySize is how much of a response body a Result holds.
const MaxBodySize = 1 << 20

// Result is what has happened to a Request.
type Result struct {
	Status      int // 0 if the TLS handshake was rejected, or if the handler does not run in a dry run
	HasResponse bool
	Header      []Field
	Body        []byte
	BodyIsCut   bool

	Server        string         // $server_name
	ServerLine    int            // the line of its block, since names need not be unique
	ServerConf    *config.Server // nil if the request is rejected before a server is selected
	FirstLocation string         // as in the configuration, with its modifier
	Location      string         // the last one before any error page
	Locations     []string       // all that were entered, also for error pages and subrequests
	Mirrors       []string
	Steps         []string

	File       string   // the static file or listed directory in the response; see Files.Paths for the form
	FoundFiles []string // the files and directories that were looked up and exist
	Prefix     string   // the base of relative paths, with a final slash
	SeeksFiles bool     // a file was looked up

	Backend    *BackendRequest // the first one of the request itself, or nil
	Subrequest *BackendRequest // the first one of a subrequest, or nil

	ChecksCredentials bool  // Request.Authenticated can change the result
	LimitStatuses     []int // what limit_req and limit_conn would send under load
	BodyLimit         int64 // the lowest client_max_body_size on the way; 0 is unlimited
	UsesCache         bool  // a node may answer without the backend
}

// Exchange is the state of a Request on its way.
type Exchange struct {
	Request *Request
	Result  Result
}

// SplitHeader returns the first line and the fields of an HTTP/1 header that weir has written.
func SplitHeader(header []byte) (firstLine string, fields []Field) {
	firstLine, rest, _ := strings.Cut(string(header), "\r\n")
	for line := range strings.SplitSeq(rest, "\r\n") {
		if name, value, ok := strings.Cut(line, ":"); ok {
			fields = append(fields, Field{Name: name, Value: strings.Trim(value, " \t")})
		}
	}
	return firstLine, fields
}
