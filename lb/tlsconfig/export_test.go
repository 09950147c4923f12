package tlsconfig

import (
	"crypto/tls"
)

// Config returns the configuration that all connections of the server share. It must not be modified or cloned per
// connection.
func (s *Server) Config() *tls.Config { return s.config }
