package tlsconfig

import (
	"fmt"

	"github.com/weir-lb/weir/internal/errno"
)

// OpenSSL error strings that nginx users search for.
const (
	reasonBadEndLine      = "PEM routines::bad end line"
	reasonNoStartLine     = "PEM routines::no start line"
	reasonKeyMismatch     = "x509 certificate routines::key values mismatch"
	reasonKeyTypeMismatch = "x509 certificate routines::key type mismatch"
	reasonBadDecrypt      = "Provider routines::bad decrypt"
	reasonNoPassword      = "PEM routines::problems getting password: the key is encrypted and no ssl_password_file is given"
	reasonUnsupported     = "DECODER routines::unsupported"
	reasonNoCipherMatch   = "SSL routines::no cipher match"
	reasonNoCertInFile    = "x509 certificate routines::no certificate or crl found"
)

// opensslError formats an error as nginx formats a failed OpenSSL call.
func opensslError(call, reason string) error {
	return fmt.Errorf("%s failed (SSL: error:%s)", call, reason)
}

// readErrorReason formats a read error as OpenSSL does: "system library::No such file or directory".
func readErrorReason(err error) string { return "system library::" + errno.Strerror(err) }

// openError formats the error for a file that nginx opens itself: open() "F" failed (2: No such file or directory).
func openError(file string, err error) error {
	return fmt.Errorf("open() %q failed (%w)", file, errno.Of(err))
}

// FileError is an error caused by a file. File lets the caller find the directive that names it.
type FileError struct {
	File string
	Err  error
}

// Error returns the underlying error's message, which already names the file.
func (e *FileError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *FileError) Unwrap() error { return e.Err }

// MissingCertificateError fails the handshakes of a server whose managed certificate is not installed. It is not used for a
// name with variables, which the client may have chosen.
type MissingCertificateError struct{ error }
