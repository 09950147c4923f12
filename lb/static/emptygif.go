package static

import (
	"net/http"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
)

// EmptyGIF is the handler for `empty_gif`, which serves a transparent 1x1 image.
type EmptyGIF struct{ Modified config.ModifiedSince }

// The image and its modification time are identical to nginx's.
const (
	pixel         = "GIF89a\x01\x00\x01\x00\x80\x01\x00\x00\x00\x00\xff\xff\xff!\xf9\x04\x01\x00\x00\x01\x00,\x00\x00\x00\x00\x01\x00\x01\x00\x00\x02\x02L\x01\x00;"
	pixelModified = 23349600
)

// Serve implements request.Handler.
func (g *EmptyGIF) Serve(r *request.Request) request.Action {
	if r.MethodID != request.MethodGet && r.MethodID != request.MethodHead {
		return r.Reject(http.StatusMethodNotAllowed)
	}
	v := request.Validators{LastModified: time.Unix(pixelModified, 0).UTC()}
	p := &r.Response
	p.Set(request.HeaderContentType, nil) // may be left over from a response that redirected here
	p.Status, p.Local, p.ContentType, p.Length = http.StatusOK, true, []byte("image/gif"), int64(len(pixel))
	if r.StatusOverride == 0 || r.StatusOverride == http.StatusOK { // otherwise this is an error page, which has no Last-Modified
		r.StatusOverride = 0
		p.LastModified = v.LastModified
		switch request.CheckPreconditions(&r.Header, v, g.Modified) {
		case http.StatusPreconditionFailed:
			p.Clear()
			return r.Reject(http.StatusPreconditionFailed)
		case http.StatusNotModified:
			p.Status, p.ContentType, p.Length, p.NoBody = http.StatusNotModified, nil, -1, true
		}
	}
	err := r.Out.WriteHeader()
	if err == nil && !p.NoBody {
		err = r.Out.Write([]byte(pixel))
	}
	if err == nil {
		err = r.Out.End(nil)
	}
	p.Aborted = p.Aborted || err != nil
	return request.Done
}
