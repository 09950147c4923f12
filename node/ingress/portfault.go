package ingress

import (
	"errors"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/listen"
)

// locatePortError returns an error in opening a port with the positions of the ConfigMaps' parts that use it, and any other error
// unchanged. The error names no protocol, so it counts for both. The entries stay out until t.retryAt, because each attempt waits two
// seconds for the port.
func (t *Translator) locatePortError(err error, blocks directives) error {
	failed, ok := errors.AsType[*listen.OpenError](err)
	if !ok {
		return err
	}
	host, port, _ := net.SplitHostPort(failed.Address) // a Unix socket matches nothing
	bound := t.settings.values["bind-address"]
	if errors.Is(failed, syscall.EADDRNOTAVAIL) && bound.isSet() && strings.Contains(bound.text, host) {
		return bound.pos.Errorf("%v", failed)
	}
	var located []error
	blocks.walk(func(d *config.Directive) {
		isOfConfigMap := strings.HasPrefix(d.Pos.File, configMapOriginPrefix) && d.Pos != bound.pos
		if d.Name == "listen" && isOfConfigMap && strings.HasSuffix(":"+d.Args[0], ":"+port) {
			located = append(located, d.Pos.Errorf("%v", failed))
			t.unopened[d.Pos.File] = failed.Error()
			t.retryAt = time.Now().Add(loadRetryInterval)
		}
	})
	if located == nil {
		return err
	}
	return errors.Join(located...)
}

// retryIfDue forgets what has failed to load, once it is time for another attempt.
func (t *Translator) retryIfDue() {
	if t.retryAt.IsZero() || time.Now().Before(t.retryAt) {
		return
	}
	t.retryAt = time.Time{}
	clear(t.unopened)
	if len(t.newest.loadFaults) > 0 {
		t.newest = nil
	}
}
