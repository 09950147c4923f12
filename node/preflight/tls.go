package preflight

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/tlsconfig"
)

// TLSCheck finds the virtual servers that load, but whose TLS handshakes would all fail.
type TLSCheck struct {
	Managed  *tlsconfig.ManagedStore // nil if the stored certificates are not known
	ReadFile func(name string) ([]byte, error)
	Active   []lb.Certificate // those that the node serves now
	Current  *config.Config   // the configuration that the node serves now, or nil
	Now      time.Time
}

// Problems describes the servers of a compiled configuration whose handshakes would fail, unless they fail already. It cannot know
// the certificates whose names contain variables, and those that ACME has yet to issue.
func (c *TLSCheck) Problems(cfg *config.Config) (problems []string) {
	failsNow := sync.OnceValue(c.checkCurrentEndpoints)
	run := c.newRun(cfg)
	for _, s := range listTLSServers(cfg) {
		err := run.checkServer(s.Server)
		if err != nil && !s.failsAlready(failsNow()) && !slices.Contains(problems, err.Error()) {
			problems = append(problems, err.Error())
		}
	}
	return problems
}

// checkCurrentEndpoints reports for each endpoint of the current configuration whether its handshakes fail.
func (c *TLSCheck) checkCurrentEndpoints() map[tlsEndpoint]bool {
	if c.Current == nil {
		return nil
	}
	fails := map[tlsEndpoint]bool{}
	run := c.newRun(c.Current)
	run.ignoresValidity = true // a file may have been replaced with a certificate that the node has not loaded
	for _, s := range listTLSServers(c.Current) {
		err := run.checkServer(s.Server)
		for _, e := range s.endpoints {
			fails[e] = err != nil
		}
	}
	return fails
}

// tlsEndpoint is a host name at a listen address.
type tlsEndpoint struct{ address, name string }

// tlsServer is a virtual server that accepts TLS handshakes.
type tlsServer struct {
	*config.Server
	endpoints []tlsEndpoint
}

func listTLSServers(cfg *config.Config) (list []*tlsServer) {
	byConf := map[*config.Server]*tlsServer{}
	for _, a := range indexAddresses(cfg).list {
		for _, conf := range a.servers {
			if !a.usesTLS || conf.TLS.RejectHandshake {
				continue
			}
			s := byConf[conf]
			if s == nil {
				s = &tlsServer{Server: conf}
				byConf[conf] = s
				list = append(list, s)
			}
			if len(conf.Names) == 0 {
				s.endpoints = append(s.endpoints, tlsEndpoint{address: a.listen.Key()})
			}
			for _, name := range conf.Names {
				s.endpoints = append(s.endpoints, tlsEndpoint{address: a.listen.Key(), name: displayName(name)})
			}
		}
	}
	return list
}

// failsAlready reports whether some endpoints of s fail now, and none works.
func (s *tlsServer) failsAlready(failsNow map[tlsEndpoint]bool) (someFail bool) {
	for _, e := range s.endpoints {
		fails, exists := failsNow[e]
		if exists && !fails {
			return false
		}
		someFail = someFail || fails
	}
	return someFail
}

// tlsCheckRun holds what the servers of one configuration share.
type tlsCheckRun struct {
	*TLSCheck
	files      tlsconfig.FileLoader
	ordered    map[string]bool  // the IDs of the ACME certificates
	handshakes map[string]error // the result of tryHandshake, by the settings and key types

	ignoresValidity bool
}

func (c *TLSCheck) newRun(cfg *config.Config) *tlsCheckRun {
	run := &tlsCheckRun{TLSCheck: c, ordered: map[string]bool{}, handshakes: map[string]error{}}
	run.files.ReadFile = func(name string) ([]byte, error) {
		if data, ok := cfg.PackedFile(name); ok {
			return data, nil
		}
		return c.ReadFile(name)
	}
	for _, order := range cfg.ACMECertificates {
		run.ordered[order.ID] = true
	}
	return run
}

func (c *tlsCheckRun) checkServer(s *config.Server) error {
	var certs []tls.Certificate
	for i, name := range s.TLS.Certificates {
		pair := tlsconfig.KeyPair{Certificate: name.Value, Key: s.TLS.CertificateKeys[i].Value}
		id, isManaged := config.ManagedCertificateID(name.Value)
		if strings.Contains(pair.Certificate+pair.Key, "$") || (isManaged && (c.Managed == nil || c.ordered[id])) {
			return nil
		}
		var cert *tls.Certificate
		if isManaged {
			cert = c.Managed.Certificate(id)
		} else {
			cert, _ = c.files.LoadCertificate(pair, s.TLS.PasswordFile) // a load of the version reports the error
		}
		switch {
		case cert != nil:
			certs = append(certs, *cert)
		case isManaged:
			return name.Pos.Errorf(`there is no certificate %q, so TLS handshakes would fail; add it first with "weir cert add"`, id)
		default:
			return nil
		}
	}
	if len(certs) == 0 { // it uses those of the default server
		return nil
	}
	if !c.ignoresValidity && !slices.ContainsFunc(certs, c.isValidOrActive) {
		err := tlsconfig.CheckValidity("the certificate", certs[0].Leaf, c.Now)
		return s.TLS.Certificates[0].Pos.Errorf("clients would reject every TLS handshake: %v", err)
	}
	settings := fmt.Sprint(s.TLS.Protocols, s.TLS.Ciphers, " ", s.TLS.ECDHCurve)
	for _, cert := range certs {
		settings += " " + cert.Leaf.PublicKeyAlgorithm.String()
	}
	if _, tried := c.handshakes[settings]; !tried {
		c.handshakes[settings] = tryHandshake(&s.TLS, certs)
	}
	if err := c.handshakes[settings]; err != nil {
		return s.Pos.Errorf(`every TLS handshake would fail (%v): "ssl_protocols", "ssl_ciphers", "ssl_ecdh_curve" `+
			`and the key type of the certificate do not fit together`, err)
	}
	return nil
}

// isValidOrActive accepts an expired certificate that is served already, because it must not block unrelated changes.
func (c *tlsCheckRun) isValidOrActive(cert tls.Certificate) bool {
	return tlsconfig.CheckValidity("", cert.Leaf, c.Now) == nil ||
		slices.ContainsFunc(c.Active, func(active lb.Certificate) bool { return cert.Leaf.Equal(active.Leaf) })
}

// tryHandshake returns the server's error in a handshake with a client that supports everything.
func tryHandshake(settings *config.TLS, certs []tls.Certificate) error {
	server, err := tlsconfig.NewServer(&tlsconfig.ServerOptions{
		DynamicCertificates: true,
		Protocols:           settings.Protocols,
		Ciphers:             settings.Ciphers,
		Curves:              settings.ECDHCurve,
	})
	if err != nil {
		return err
	}
	server = server.WithCertificate(func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		i := slices.IndexFunc(certs, func(cert tls.Certificate) bool { return hello.SupportsCertificate(&cert) == nil })
		return &certs[max(i, 0)], nil
	})
	// The ClientHello decides everything that can fail here, so the two sides can run one after the other.
	client := &scriptedConn{}
	_ = tls.Client(client, permissiveClientConfig()).Handshake() // it ends when it waits for the response
	serverSide := &scriptedConn{input: client.output}
	err = tls.Server(serverSide, tlsconfig.ListenerConfig(func(*tls.ClientHelloInfo) *tlsconfig.Server { return server })).Handshake()
	if errors.Is(err, errEndOfScript) {
		return nil
	}
	return err
}

func permissiveClientConfig() *tls.Config {
	c := &tls.Config{
		MinVersion:         tls.VersionTLS10,
		InsecureSkipVerify: true,
		CurvePreferences: []tls.CurveID{
			tls.X25519MLKEM768, tls.SecP256r1MLKEM768, tls.SecP384r1MLKEM1024, tls.X25519, tls.CurveP256, tls.CurveP384, tls.CurveP521,
		},
	}
	for _, suite := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
		c.CipherSuites = append(c.CipherSuites, suite.ID)
	}
	return c
}

var errEndOfScript = errors.New("the peer sends no more")

// scriptedConn is a connection with a fixed input. It supports only what a TLS handshake needs.
type scriptedConn struct {
	net.Conn
	input, output []byte
}

func (c *scriptedConn) Read(p []byte) (int, error) {
	if len(c.input) == 0 {
		return 0, errEndOfScript
	}
	n := copy(p, c.input)
	c.input = c.input[n:]
	return n, nil
}

func (c *scriptedConn) Write(p []byte) (int, error) {
	c.output = append(c.output, p...)
	return len(p), nil
}

func (c *scriptedConn) RemoteAddr() net.Addr { return &net.TCPAddr{} }
