package privsep

import (
	"encoding/binary"
	"encoding/hex"
	"reflect"
	"testing"
)

// Both processes normally run the same binary, but a package manager can replace it between their starts.
func TestWireFormat(t *testing.T) {
	t.Parallel()
	for i, op := range []int{
		opLoadConfig, opReadFile, opOpenLog, opBind, opWritePID, opOpenControlSocket, opRaiseFileLimit, opMarkConfigActive, opExit, opOpenVIPConn,
		opStartNewProcess, opKillNewProcess, opHandOverFiles, opReclaimFiles, opBeginRollbackWindow, opAdoptUnixSocketFiles, opBlockNewConns, opTestConfig,
	} {
		if op != i+1 {
			t.Errorf("operation %d now has number %d", i+1, op)
		}
	}
	for want, message := range map[string]any{
		"0100000002000000030000000400000005000000000000000000000000000000": privRequest{Op: 1, Load: 2, Item: 3, Options: 4, Address: [16]byte{5}},
		"0100000002000000":           responseHeader{Errno: 1, Size: 2},
		"01000000000000000200000001": vipRequest{Want: 1, Connectivity: 2, HandOver: true},
	} {
		if b, err := binary.Append(nil, binary.LittleEndian, message); hex.EncodeToString(b) != want {
			t.Errorf("%T: got %x, %v; want %s", message, b, err, want)
		}
	}
	for _, name := range []string{"Load", "Files", "None", "Why", "Names"} { // gob matches fields by name
		if _, ok := reflect.TypeFor[configSnapshot]().FieldByName(name); !ok {
			t.Errorf("configSnapshot has no field %s", name)
		}
	}
}
