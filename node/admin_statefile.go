package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
)

// checkStateFile refuses a change of an upstream whose state file is its only durable copy and cannot be replaced.
// With a data directory the Raft log keeps the change.
func (o *adminService) checkStateFile(u *config.Upstream) error {
	if u.State == "" || o.cluster.resources.dir != "" {
		return nil
	}
	probe, err := os.CreateTemp(filepath.Dir(u.State), "."+filepath.Base(u.State)+".*")
	if err == nil {
		_, err = probe.WriteString("\n") // an empty file fits on a full disk
		err = errors.Join(err, probe.Close(), os.Remove(probe.Name()))
	}
	if err != nil {
		return fmt.Errorf("cannot write state file %q (%s); the change was not applied", u.State, errno.Text(err))
	}
	return nil
}
