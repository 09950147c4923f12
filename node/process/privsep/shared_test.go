package privsep

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/lb/listen"
)

// The privileged process grants a shared configuration only the logs and ports that root's own file allows, whatever the
// serving process requests.
func TestPrivsepConfinesSharedConfig(t *testing.T) {
	t.Parallel()
	k := newTestPrivsep(t, "")
	request := func(req privRequest, text string) error {
		req.Load = k.loadedConfigs[len(k.loadedConfigs)-1].configNumber
		_, f, err := k.roundTrip(req, text, nil)
		if err == nil {
			f.Close()
		}
		return err
	}
	openLog := func(name string) error {
		return request(privRequest{Op: opOpenSharedConfigLog, Item: uint32(len(k.dir + "/" + name))}, k.dir+"/"+name)
	}
	host := netip.MustParseAddr(loopback.ReserveSubnet(t) + "1")
	bind := func(port uint32) error {
		req := bindRequest(port, &listen.AddressSpec{Addr: netip.AddrPortFrom(host, 0)})
		req.Op = opBindSharedConfigTCP
		return request(req, "")
	}
	if err := errors.Join(os.Mkdir(k.path("logs"), 0o755), os.WriteFile(k.path("private"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if logErr, bindErr := openLog("logs/a.log"), bind(977); !errors.Is(logErr, fs.ErrPermission) || !errors.Is(bindErr, fs.ErrPermission) {
		t.Errorf("without shared_config: %v, %v", logErr, bindErr)
	}

	k.configure(t, "} cluster { name c; node n; listen 127.0.0.1; secret secret; data data; } shared_config { ports 977 8080; write logs created;")
	if _, err := k.LoadConfig(k.load); err != nil {
		t.Fatal(err)
	}
	// The directory "created" belongs to the worker user, who could put these links there.
	err := errors.Join(os.Symlink("../private", k.path("logs/symlink")), os.Symlink("../new", k.path("created/dangling")),
		os.Link(k.path("private"), k.path("created/hardlink")), syscall.Mkfifo(k.path("created/fifo"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	for name, allowed := range map[string]bool{
		"logs/a.log":       true,
		"created/a.log":    true,
		"private":          false,
		"weir.conf":        false,
		"secret":           false,
		"data/x":           false,
		"logs/../private":  false,
		"logs-other":       false,
		"logs/symlink":     false,
		"created/dangling": false,
		"created/hardlink": false,
		"created/fifo":     false,
	} {
		if err := openLog(name); (err == nil) != allowed {
			t.Errorf("log %s: %v", name, err)
		}
	}
	for _, port := range []uint32{978, 8080, 1<<16 + 977} {
		if err := bind(port); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("port %d: %v", port, err)
		}
	}
	if f, err := listen.Bind(&listen.AddressSpec{Addr: netip.AddrPortFrom(host, 976)}); err == nil { // root may lack CAP_NET_BIND_SERVICE
		f.Close()
		if err := bind(977); err != nil {
			t.Errorf("the allowed port: %v", err)
		}
	}
}
