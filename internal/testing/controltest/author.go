package controltest

import (
	"math"
	"os"
	"strconv"

	"github.com/weir-lb/weir/node/process/privsep"
)

// Author returns the name under which a node records what this process and its children send to the control socket.
func Author() string {
	text, _ := os.ReadFile("/proc/self/loginuid") // a kernel without auditing lacks the file
	uid, err := strconv.ParseUint(string(text), 10, 32)
	if err != nil || uid == math.MaxUint32 {
		uid = uint64(os.Geteuid())
	}
	return new(privsep.UserNames).Lookup(int(uid))
}
