package clustering

import (
	"strings"
	"syscall"
	"testing"
)

func TestSetupCommandsCanBeRepeated(t *testing.T) {
	machines := startMachines(t, 3)
	first := machines[0]
	second := machines[1]
	third := machines[2]
	first.write("weir.conf", strings.Replace(first.read("weir.conf"), "http {", "http { upstream app { zone app 64k; server 127.0.0.1:9; }", 1))
	const option = " --if-not-exists"
	repeat := func(m *machine, line, changed string) {
		t.Helper()
		m.run(line+option, 0, changed)
		before := m.read("weir.conf") + m.read("weir.pid")
		m.run(line+option, 0, "no changes: ")
		m.run(line+option+" -o json", 0, `"changed": false`)
		if m.read("weir.conf")+m.read("weir.pid") != before {
			t.Errorf("repeating %q has changed the file or restarted weir", line)
		}
	}
	init := "cluster init shop" + first.setupOptions()
	repeat(first, init, "cluster shop created")
	first.run(init, 1, "already belongs")
	first.run("cluster init other"+option, 1, "already belongs")
	first.run(init+option+" --node-name other", 1, "options differ")
	first.run(init+option+" --virtual-ip 192.0.2.1/24", 1, "virtual IPs differ")

	repeat(first, "upstream add app 127.0.0.1:10 weight=1 fail_timeout=1m", "added")
	first.run("upstream add app 127.0.0.1:10 fail_timeout=60s"+option, 0, "no changes: ")
	first.run("upstream add app 127.0.0.1:10 weight=2"+option, 1, "settings differ")
	repeat(first, "token create ci --role admin --expires never", "weir_")
	first.run("token create ci --role viewer --expires never"+option, 1, "settings differ")
	first.run("token create ci --role admin"+option, 1, "settings differ")

	singleUseJoin := func(m *machine) string {
		return "cluster join " + strings.Fields(first.run("cluster token --expires 1h", 0, "weir2-"))[0] + m.setupOptions()
	}
	join := singleUseJoin(second)
	repeat(second, join, "joined cluster shop")
	second.run(join+option+" --node-name other", 1, "options differ")
	third.stop(syscall.SIGKILL)
	repeat(third, singleUseJoin(third), "is configured")

	first.stop(syscall.SIGKILL)
	second.run(join+option, 0, "no changes: ")
}

func TestRepeatedJoinRefusesOtherClusterOfSameName(t *testing.T) {
	machines := startMachines(t, 2)
	machines[0].init()
	machines[1].init()
	machines[1].run(machines[1].joinCommand(machines[0])+" --if-not-exists", 1, "another cluster")
}
