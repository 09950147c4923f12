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
	"github.com/weir-lb/weir/config/errno"
	"github.com/weir-lb/weir/lb/listen"
)

// keeperRequest is what the serving process asks of its keeper. It consists of numbers
// of fixed size, which choose among what the configuration names: there is no way
// to say a path, but for that of a successor's program, see verbSucceed. A socket
// of the process may come with it, see verbFence.
type keeperRequest struct {
	Verb uint32
	Load uint32 // which configuration, by the number it got when it was read
	Item uint32 // which of the things that this configuration names
	// How a socket is made, and its address where the configuration has a name
	// that was looked up.
	Options uint32
	Address [16]byte
}

// Verbs of a request.
const (
	verbLoad      = iota + 1 // read the configuration: the answer has the text of its files
	verbRead                 // the contents of a file
	verbLog                  // a log file, open for appending
	verbBind                 // a socket of a listen directive, bound
	verbPID                  // write the pid file
	verbDoor                 // a control socket beside the pid file
	verbLimit                // let the process have as many files as worker_rlimit_nofile says
	verbKeep                 // this configuration is in force: remove pid file and sockets that it does not name
	verbEnd                  // the serving process ends as it should
	verbAddresses            // a line by which virtual addresses are held; see keeperaddress.go
	verbSucceed              // start a successor: a request with a text behind it, its program's path of Item bytes
	verbKill                 // end it again
	verbPass                 // it has the sockets and the pid file now
	verbReturn               // it has failed, they are this process's again
	verbTrial                // this process succeeds one that takes the files back if it is killed: remove none then, until verbAdopt
	verbAdopt                // the unix sockets that a predecessor made are this process's
	verbFence                // keep new connections to Address, or to all where it is ::, off the listening socket that comes with it
	verbTest                 // test the configuration with a successor's program, whose path follows as in verbSucceed
)

// itemOld as the Item of verbPID asks for the pid file of a process that hands over.
const itemOld = 1

// maxPath bounds the path of a program, in bytes, as Linux does.
const maxPath = 4096

// Options of a socket.
const (
	optionReusePort = 1 << iota
	optionDualStack
	optionMultipath
	optionFreeBind
)

// maxMessage bounds what a keeper reads and tells at once, in bytes.
const maxMessage = 1 << 30

// bindRequest asks for the socket of a listen directive.
func bindRequest(item uint32, s *listen.Spec) keeperRequest {
	e := keeperRequest{Verb: verbBind, Item: item}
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

// spec is the socket that is asked for.
func (e *keeperRequest) spec(l *config.Listen) *listen.Spec {
	s := &listen.Spec{Addr: l.Addr, Path: l.Unix, UDP: l.UDP, Options: listen.Options{
		ReusePort: e.Options&optionReusePort != 0, DualStack: e.Options&optionDualStack != 0, Multipath: e.Options&optionMultipath != 0,
		FreeBind: e.Options&optionFreeBind != 0,
	}}
	if l.Host != "" {
		s.Addr = netip.AddrPortFrom(netip.AddrFrom16(e.Address).Unmap(), l.Port)
	}
	return s
}

// answerHead is how an answer begins. A descriptor comes with it.
type answerHead struct {
	Errno uint32 // 0: it is done
	Size  uint32 // of the text that follows: what was read, or words beside the error
}

// writeAnswer tells what came of a request: a text, a descriptor, or an error.
func writeAnswer(c *net.UnixConn, text []byte, f *os.File, failed error) error {
	if f != nil {
		defer f.Close()
	}
	var head answerHead
	if failed != nil {
		head.Errno, text = numberOf(failed), []byte(reason(failed))
	}
	head.Size = uint32(len(text))
	b, err := binary.Append(nil, binary.LittleEndian, head)
	if err != nil {
		return err
	}
	if f == nil || failed != nil {
		_, err := c.Write(append(b, text...))
		return err
	}
	return sendWith(c, b, f)
}

// sendWith sends a descriptor with what is said.
func sendWith(c *net.UnixConn, b []byte, f *os.File) error {
	raw, err := f.SyscallConn() // which leaves a socket non-blocking
	if err != nil {
		return err
	}
	var sent error
	err = raw.Control(func(fd uintptr) { _, _, sent = c.WriteMsgUnix(b, syscall.UnixRights(int(fd)), nil) })
	return errors.Join(err, sent)
}

// readAnswer reads one. The error of what was not done is a *keptError, that of
// a keeper that is gone is not.
func readAnswer(c *net.UnixConn) (text []byte, f *os.File, err error) {
	var head answerHead
	f, err = receive(c, &head)
	if err != nil {
		return nil, nil, err
	}
	text = make([]byte, head.Size)
	if _, err = io.ReadFull(c, text); err != nil {
		return nil, nil, err
	}
	if head.Errno != 0 {
		return nil, nil, &keptError{syscall.Errno(head.Errno), string(text)}
	}
	return text, f, err
}

// receive reads a request, or the head of an answer, and takes over the descriptor that came with it; nil: none did.
func receive(c *net.UnixConn, into any) (*os.File, error) {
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
	return descriptor(rights[:m])
}

func descriptor(rights []byte) (f *os.File, err error) {
	list, err := syscall.ParseSocketControlMessage(rights)
	if err != nil || len(list) != 1 {
		return nil, errors.Join(err, errors.New("no descriptor came"))
	}
	fds, err := syscall.ParseUnixRights(&list[0])
	for _, fd := range fds {
		syscall.CloseOnExec(fd)
		f = os.NewFile(uintptr(fd), "kept") // of several, which are never sent, the finalizers close the others
	}
	return f, err
}

// keptError is what the keeper could not do: the system's error, and in words what
// that does not say.
type keptError struct {
	no     syscall.Errno
	reason string // mostly empty
}

// Error returns the system's words.
func (e *keptError) Error() string { return errno.Error(e.no).Error() }

// Unwrap returns the system's error.
func (e *keptError) Unwrap() error { return e.no }

// objection is why a keeper does not do what it could.
type objection interface {
	error
	objects()
}

// strayError is a path that could be led elsewhere by who may write a folder.
type strayError struct{ path, folder, user string }

func (*strayError) objects() {}

// Error says why nothing is done, and what to do.
func (e *strayError) Error() string {
	return fmt.Sprintf("%q is not opened with the rights of root: user %q may write %q, and could have it lead to files of others; let it belong to that user, or keep it in a folder of root", e.path, e.user, e.folder)
}

// Unwrap returns what it comes to for who asked.
func (*strayError) Unwrap() error { return syscall.EACCES }

// sizeError is a file that is too large.
type sizeError struct{ path string }

func (*sizeError) objects() {}

// Error says what is allowed.
func (e *sizeError) Error() string {
	return fmt.Sprintf("%q is not read with the rights of root: with it there are more than %d MiB", e.path, maxMessage>>20)
}

// Unwrap returns what it comes to for who asked.
func (*sizeError) Unwrap() error { return syscall.EFBIG }

// userError is a configuration that has lost its user since the process started
// to turn into it.
type userError struct{}

func (*userError) objects() {}

// Error says so.
func (*userError) Error() string { return `the configuration has no usable "user" any more` }

// reason gives the words of an objection, none of a system error.
func reason(err error) string {
	if r, ok := errors.AsType[objection](err); ok {
		return r.Error()
	}
	return ""
}

// numberOf gives the system error that an error is, or comes to.
func numberOf(err error) uint32 {
	if no, ok := errors.AsType[syscall.Errno](err); ok {
		return uint32(no)
	}
	return uint32(syscall.EIO)
}
