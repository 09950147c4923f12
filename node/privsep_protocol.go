package node

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/lb/listen"
)

// privsepRequest is a request to the privileged process. It holds only fixed-size numbers that select items of the
// configuration, so it cannot name a path, except for a new binary (opStartNewProcess). It may carry a socket
// (opFence).
type privsepRequest struct {
	Verb uint32
	Load uint32 // configuration number, assigned when it was read
	Item uint32 // index into that configuration's inventory
	// Socket options, and the resolved address if the listen directive has a host name.
	Options uint32
	Address [16]byte
}

// Operations of a privsepRequest.
const (
	opLoadConfig      = iota + 1 // read the configuration and return the text of its files
	opReadFile                   // return a file's contents
	opOpenLog                    // open a log file for appending
	opBind                       // bind the socket of a listen directive
	opWritePID                   // write the pid file
	opControlSocket              // create the control socket next to the pid file
	opRaiseFileLimit             // raise the descriptor limit to worker_rlimit_nofile
	opCommitConfig               // mark the configuration active; remove the pid file and sockets that it does not name
	opExit                       // the serving process is exiting normally
	opVIPConn                    // open a connection for virtual IP requests; see privsep_vip.go
	opStartNewProcess            // start a new binary, whose path of Item bytes follows the request
	opKillNewProcess             // kill the new process
	opHandOverFiles              // the sockets and pid file now belong to the new process
	opReclaimFiles               // take them back after a failed upgrade
	opStartProbation             // until opAdoptSockets, remove no files if this process is killed: the old process reclaims them
	opAdoptSockets               // take ownership of the old process's Unix sockets
	opFence                      // block new connections to Address (:: means all) on the attached listening socket
	opTestConfig                 // test the configuration with a new binary, whose path follows as in opStartNewProcess
)

// itemOldPID as the Item of opWritePID selects the old process's pid file.
const itemOldPID = 1

// maxPath limits the path of a binary, in bytes, as Linux does.
const maxPath = 4096

// Socket option flags.
const (
	optionReusePort = 1 << iota
	optionDualStack
	optionMultipath
	optionFreeBind
)

// maxMessage limits what the privileged process reads or sends at once, in bytes.
const maxMessage = 1 << 30

// bindRequest returns the request for the socket of a listen directive.
func bindRequest(item uint32, s *listen.Spec) privsepRequest {
	e := privsepRequest{Verb: opBind, Item: item}
	for option, on := range map[uint32]bool{
		optionReusePort: s.Options.ReusePort, optionDualStack: s.Options.DualStack, optionMultipath: s.Options.Multipath,
		optionFreeBind: s.Options.FreeBind,
	} {
		if on {
			e.Options |= option
		}
	}
	if s.Path == "" {
		e.Address = s.Addr.Addr().As16()
	}
	return e
}

// spec returns the requested socket.
func (e *privsepRequest) spec(l *config.Listen) *listen.Spec {
	s := &listen.Spec{Addr: l.Addr, Path: l.Unix, UDP: l.UDP, Options: listen.Options{
		ReusePort: e.Options&optionReusePort != 0, DualStack: e.Options&optionDualStack != 0, Multipath: e.Options&optionMultipath != 0,
		FreeBind: e.Options&optionFreeBind != 0,
	}}
	if l.Host != "" {
		s.Addr = netip.AddrPortFrom(netip.AddrFrom16(e.Address).Unmap(), l.Port)
	}
	return s
}

// responseHeader starts a response. It may carry a descriptor.
type responseHeader struct {
	Errno uint32 // 0 on success
	Size  uint32 // length of the data or error detail that follows
}

// writeResponse sends the result of a request: data, a descriptor or an error.
func writeResponse(c *net.UnixConn, text []byte, f *os.File, failed error) error {
	if f != nil {
		defer f.Close()
	}
	var header responseHeader
	if failed != nil {
		header.Errno, text = errnoOf(failed), []byte(denialReason(failed))
	}
	header.Size = uint32(len(text))
	b, err := binary.Append(nil, binary.LittleEndian, header)
	if err != nil {
		return err
	}
	if f == nil || failed != nil {
		_, err := c.Write(append(b, text...))
		return err
	}
	return sendWithFD(c, b, f)
}

// sendWithFD sends b with f's descriptor attached.
func sendWithFD(c *net.UnixConn, b []byte, f *os.File) error {
	raw, err := f.SyscallConn() // keeps a socket non-blocking
	if err != nil {
		return err
	}
	var sent error
	err = raw.Control(func(fd uintptr) { _, _, sent = c.WriteMsgUnix(b, syscall.UnixRights(int(fd)), nil) })
	return errors.Join(err, sent)
}

// readResponse reads a response. A failed operation yields a *privsepError; a broken connection yields another error.
func readResponse(c *net.UnixConn) (text []byte, f *os.File, err error) {
	var header responseHeader
	f, err = receiveWithFD(c, &header)
	if err != nil {
		return nil, nil, err
	}
	text = make([]byte, header.Size)
	if _, err = io.ReadFull(c, text); err != nil {
		return nil, nil, err
	}
	if header.Errno != 0 {
		return nil, nil, &privsepError{syscall.Errno(header.Errno), string(text)}
	}
	return text, f, err
}

// receiveWithFD reads a request or response header and returns the attached descriptor, or nil.
func receiveWithFD(c *net.UnixConn, into any) (*os.File, error) {
	b, rights := make([]byte, binary.Size(into)), make([]byte, syscall.CmsgSpace(4))
	n, m, _, _, err := c.ReadMsgUnix(b, rights)
	if err == nil && n < len(b) {
		_, err = io.ReadFull(c, b[n:])
	}
	if err == nil {
		_, err = binary.Decode(b, binary.LittleEndian, into)
	}
	if err != nil || m == 0 {
		return nil, err
	}
	return parseFD(rights[:m])
}

func parseFD(rights []byte) (f *os.File, err error) {
	list, err := syscall.ParseSocketControlMessage(rights)
	if err != nil || len(list) != 1 {
		return nil, errors.Join(err, errors.New("no descriptor came"))
	}
	fds, err := syscall.ParseUnixRights(&list[0])
	for _, fd := range fds {
		syscall.CloseOnExec(fd)
		f = os.NewFile(uintptr(fd), "kept") // only one is ever sent; finalizers would close any others
	}
	return f, err
}

// privsepError is an error from the privileged process: an errno and optional detail.
type privsepError struct {
	code   syscall.Errno
	reason string // usually empty
}

// Error returns the errno's text.
func (e *privsepError) Error() string { return errno.Error(e.code).Error() }

// Unwrap returns the errno.
func (e *privsepError) Unwrap() error { return e.code }

// denial is an error for an operation that the privileged process refuses by policy.
type denial interface {
	error
	isDenial()
}

// unsafePathError reports a path that the worker user could redirect.
type unsafePathError struct{ path, dir, user string }

func (*unsafePathError) isDenial() {}

// Error returns the problem and the fix.
func (e *unsafePathError) Error() string {
	return fmt.Sprintf("%q is not opened with the rights of root: user %q may write %q, and could have it lead to files of others; let it belong to that user, or keep it in a folder of root", e.path, e.user, e.dir)
}

// Unwrap returns the equivalent errno.
func (*unsafePathError) Unwrap() error { return syscall.EACCES }

// fileTooLargeError reports a file that exceeds the size limit.
type fileTooLargeError struct{ path string }

func (*fileTooLargeError) isDenial() {}

// Error implements error.
func (e *fileTooLargeError) Error() string {
	return fmt.Sprintf("%q is not read with the rights of root: with it there are more than %d MiB", e.path, maxMessage>>20)
}

// Unwrap returns the equivalent errno.
func (*fileTooLargeError) Unwrap() error { return syscall.EFBIG }

// missingUserError reports that the configuration lost its user directive during startup.
type missingUserError struct{}

func (*missingUserError) isDenial() {}

// Error implements error.
func (*missingUserError) Error() string { return `the configuration has no usable "user" any more` }

// denialReason returns the text of a denial, or "" for other errors.
func denialReason(err error) string {
	if r, ok := errors.AsType[denial](err); ok {
		return r.Error()
	}
	return ""
}

// errnoOf returns the errno that err wraps, or EIO.
func errnoOf(err error) uint32 {
	if no, ok := errors.AsType[syscall.Errno](err); ok {
		return uint32(no)
	}
	return uint32(syscall.EIO)
}
