package machines

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testbuild"
)

// imageFile returns the path of a file that image.sh has built.
func imageFile(t *testing.T, name string) string {
	t.Helper()
	path := filepath.Join(os.Getenv("WEIR_MACHINE_IMAGE"), name)
	if _, err := os.Stat(path); err != nil {
		t.Fatalf("%v; make machine-image builds it", err)
	}
	return path
}

// debianDisk returns a disk that meets the requirements of the high availability guide. ufw admits only clients on port 80 and nodes on
// the cluster ports. The package is in root's home directory, and not installed.
func debianDisk(t *testing.T) string {
	t.Helper()
	deb := os.Getenv("DEB")
	if deb == "" {
		deb = harness.DebianPackage(t)
	}
	return prepareDisk(t, "debian", imageFile(t, "disk.qcow2"), func(m *machine) {
		file, err := os.Open(deb)
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		m.writeFile(filepath.Base(deb), file)
		m.run(`ufw allow 80/tcp
			for node in 192.168.33.{21,22,23}; do
				ufw allow from $node to any port 7946,7947 proto tcp
				ufw allow from $node to any port 7946 proto udp
			done
			ufw --force enable`)
	})
}

// weirDisk returns debianDisk with the package installed.
func weirDisk(t *testing.T) string {
	t.Helper()
	return prepareDisk(t, "weir", debianDisk(t), func(m *machine) { m.run("dpkg -i weir_*_amd64.deb") })
}

// prepareDisk returns the disk of a machine on which prepare has run. It does that once for all tests, because emulation is slow.
func prepareDisk(t *testing.T, name, base string, prepare func(*machine)) string {
	t.Helper()
	return testbuild.Once(t, name+".qcow2", func(output string) {
		m := newMachine(t, name, base)
		powerOn(m)
		prepare(m)
		m.run(": >/etc/machine-id") // each copy draws its own
		m.shutDown("poweroff")
		if err := os.Rename(m.disk, output); err != nil {
			t.Fatal(err)
		}
	})
}
