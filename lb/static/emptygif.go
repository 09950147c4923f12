package static

import (
	"net/http"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
)

// EmptyGIF is the handler for `empty_gif`, which serves a transparent 1x1 image.
type EmptyGIF struct{ IfModifiedSince config.IfModifiedSinceMode }

// The image and its modification time are identical to nginx's.
const (
	emptyGIFData = "GIF89a\x01\x00\x01\x00\x80\x01\x00\x00\x00\x00\xff\xff\xff!\xf9\x04\x01\x00\x00\x01\x00" +
		",\x00\x00\x00\x00\x01\x00\x01\x00\x00\x02\x02L\x01\x00;"
	emptyGIFModTime = 23349600
)

// Serve implements request.Handler.
func (g *EmptyGIF) Serve(r *request.Request) request.Action {
	if r.MethodID != request.MethodGet && r.MethodID != request.MethodHead {
		return r.Reject(http.StatusMethodNotAllowed)
	}
	v := request.Validators{LastModified: time.Unix(emptyGIFModTime, 0).UTC()}
	p := &r.Response
	p.Set(request.HeaderContentType, nil) // a Content-Type may be left over from the response that redirected here
	p.Status = http.StatusOK
	p.GeneratedLocally = true
	p.ContentType = []byte("image/gif")
	p.Length = int64(len(emptyGIFData))
	if r.ErrorPageStatusOverride == 0 || r.ErrorPageStatusOverride == http.StatusOK { // any other status means an error page, which gets no Last-Modified
		r.ErrorPageStatusOverride = 0
		p.LastModified = v.LastModified
		switch request.CheckPreconditions(&r.Header, v, g.IfModifiedSince) {
		case http.StatusPreconditionFailed:
			p.Clear()
			return r.Reject(http.StatusPreconditionFailed)
		case http.StatusNotModified:
			p.Status = http.StatusNotModified
			p.ContentType = nil
			p.Length = -1
			p.NoBody = true
		}
	}
	err := r.Out.WriteHeader()
	if err == nil && !p.NoBody {
		err = r.Out.Write([]byte(emptyGIFData))
	}
	if err == nil {
		err = r.Out.End(nil)
	}
	p.Aborted = p.Aborted || err != nil
	return request.Done
}
