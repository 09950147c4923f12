package node

import (
	"fmt"

	"github.com/weir-lb/weir/internal/errno"
)

// openError formats a failure to open a file as nginx does.
func openError(name string, err error) error {
	return fmt.Errorf("open() \"%s\" failed (%w)", name, errno.Of(err))
}
