// Package preread parses the first bytes that a client sends, before anything responds: the TLS ParseClientHello
// (ssl_preread) and the MQTT CONNECT packet (mqtt_preread). Callers pass all bytes received so far and call again when
// more arrive. An error means that the data is another protocol, whatever follows.
package preread

import "errors"

// Errors for data of another protocol.
var (
	ErrNotTLS  = errors.New("no hello of a TLS client")
	ErrNotMQTT = errors.New("no CONNECT packet of MQTT 3.1.1 or 5")
)

// errIncomplete means that more input is needed.
var errIncomplete = errors.New("more is to come")

// ignoreIncomplete maps errIncomplete to nil; callers get it as a separate result.
func ignoreIncomplete(err error) error {
	if err == errIncomplete {
		return nil
	}
	return err
}
