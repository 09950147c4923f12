package setup

import (
	"path/filepath"
	"slices"

	"github.com/weir-lb/weir/config"
)

// packageWriteDirective returns the line of shared_config that allows the log and cache directories of weir's package.
func packageWriteDirective() []string {
	return []string{"write", filepath.Dir(config.DefaultAccessLog), "/var/cache/weir"}
}

// usesPackagePaths reports whether the node's file is where the package puts it. Any other instance may not own those directories.
func (p *PendingFileChanges) usesPackagePaths() bool { return p.before.File == config.DefaultFile }

// allowPackageDirs renders the file with packageWriteDirective in a new shared_config block, if that suits the node.
func (p *PendingFileChanges) allowPackageDirs() error {
	if p.usesPackagePaths() {
		p.sharedDirectives = [][]string{packageWriteDirective()}
		if p.render() == nil { // it fails if, for example, the data directory is in one of them
			return nil
		}
	}
	p.sharedDirectives = nil
	return p.render()
}

// needsConsent reports whether a line of a member's shared_config block differs from what "weir cluster init" would write here.
func (p *PendingFileChanges) needsConsent(line []string) bool {
	return !p.usesPackagePaths() || !slices.Equal(line, packageWriteDirective())
}
