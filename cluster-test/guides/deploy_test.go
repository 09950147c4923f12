package guides

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

const deployGuide = "docs/guides/deploy-from-git.md"

// deployGuideBlock returns the first block in a language under a heading of the guide.
func deployGuideBlock(t *testing.T, heading, language string) string {
	t.Helper()
	blocks := harness.CodeBlocks(t, deployGuide, heading)
	return blocks[slices.IndexFunc(blocks, func(b harness.CodeBlock) bool { return b.Language == language })].Text
}

func TestDeployGuideWorkflow(t *testing.T) {
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), program.RequireFromConda(t, "actionlint"), "-")
	cmd.Stdin = strings.NewReader(deployGuideBlock(t, "## A GitHub workflow", "yaml"))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("actionlint: %v\n%s", err, out)
	}
}

// checkout is a git repository in which a pipeline runs.
type checkout struct {
	t   *testing.T
	dir string
	env []string
}

// expect runs a script and checks its exit code and a part of its output.
func (c *checkout) expect(wantCode int, want, script string) string {
	c.t.Helper()
	cmd := exec.CommandContext(c.t.Context(), "sh", "-ec", script)
	cmd.Dir = c.dir
	cmd.Env = c.env
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != wantCode || !strings.Contains(string(out), want) {
		c.t.Fatalf("%s: %v, want exit code %d and %q:\n%s", script, err, wantCode, want, out)
	}
	return string(out)
}

// TestDeployFromGit runs the guide's pipeline with a token over the TLS port.
func TestDeployFromGit(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	program.Require(t, "git")
	program.Require(t, "jq")
	c := harness.NewCluster(t, 1)
	n := c.Nodes[0]
	host, _, _ := net.SplitHostPort(n.Addr)
	n.MainConf = fmt.Sprintf("shared_config {} api_listen %s:7948;", host)
	c.Configure("server { listen LISTEN; }")
	c.Start()
	c.AwaitFormed()

	repo := &checkout{t: t, dir: t.TempDir(), env: []string{
		"PATH=" + filepath.Dir(c.Binary) + ":" + os.Getenv("PATH"), "HOME=" + t.TempDir(), "API_KEY=first",
		"GIT_AUTHOR_NAME=test", "GIT_COMMITTER_NAME=test", "EMAIL=test@example.com",
	}}
	onNode := strings.NewReplacer("sudo ", "", "\n", fmt.Sprintf(" -c %s\n", n.Path("weir.conf")))
	credentials := repo.expect(0, "sha256:", onNode.Replace(deployGuideBlock(t, "## Set up the repository", "sh")))
	repo.env = append(repo.env, "WEIR_SERVER=https://"+host+":7948",
		"WEIR_TOKEN="+regexp.MustCompile(`weir_\S+`).FindString(credentials),
		"WEIR_PIN="+regexp.MustCompile(`sha256:\S+`).FindString(credentials))

	var jobs []string
	for _, m := range regexp.MustCompile(`- run: (.*)`).FindAllStringSubmatch(deployGuideBlock(t, "## A GitHub workflow", "yaml"), -1) {
		jobs = append(jobs, m[1])
	}
	check := strings.Join(jobs[:3], "; ")
	deploy := jobs[3]
	drift := "WEIR_TOKEN=" + regexp.MustCompile(`weir_\S+`).FindAllString(credentials, -1)[1] + " " + jobs[4]
	site := deployGuideBlock(t, "## Set up the repository", "nginx")
	harness.WriteTree(t, repo.dir, map[string]string{
		"site.conf":  site,
		"site.tests": deployGuideBlock(t, "## Set up the repository", "text"),
		"node.conf":  "shared_config {}",
		"deploy.sh":  strings.Replace(deployGuideBlock(t, "## Apply a merge", "sh"), "apply site.conf", "apply site.conf --now", 1),
	})
	_, shown, _ := strings.Cut(deployGuideBlock(t, "## Check a pull request", "console"), "\n")
	repo.expect(0, shown, "git init -q -b main; "+check)
	repo.expect(0, "", "sed -i s/example.com/"+n.Addr+"/ site.tests")
	commit := func(comment string) {
		text := strings.NewReplacer("listen 80;", "listen "+n.Addr+"; access_log off; # "+comment, "192.168.33.11", host).Replace(site)
		harness.WriteTree(t, repo.dir, map[string]string{"site.conf": text})
		repo.expect(0, "", "git add .; git commit -qm "+comment)
	}
	setSecret := deployGuideBlock(t, "## Keep secrets out of git", "sh")

	commit("first")
	repo.expect(7, "no shared configuration yet", drift)
	repo.expect(0, "stored secret", setSecret)
	repo.expect(0, "version 1 is active", deploy)
	repo.expect(0, "no changes", deploy+"; "+drift)
	repo.expect(0, "version 2 is active", "API_KEY=second; "+strings.TrimSpace(setSecret)+" --now; "+drift)
	commit("second")
	repo.expect(0, "version 3 is active", deploy)

	repo.expect(1, "this checkout lacks the last change (git ", "git checkout -q HEAD~; "+deploy)
	repo.expect(0, "version 2 is active", "git checkout -q main; "+deployGuideBlock(t, "## Roll back", "sh"))
	repo.expect(0, "no changes", deploy+"; "+drift)

	repo.expect(0, "version 4 is active", "echo '# by hand' >>site.conf; weir config apply site.conf --now --reason hotfix; git checkout site.conf")
	repo.expect(7, "differ from version 4", drift)
	repo.expect(1, "lacks the last change (hotfix); to replace it, run: deploy.sh 4", deploy)
	repo.expect(1, "expected version 3", deploy+" 3")
	repo.expect(0, "version 5 is active", deploy+" 4; "+drift)

	repo.expect(1, "site.tests:2: status: expected 200, got 404", "sed -i 's/proxy_pass.*/return 404;/' site.conf; "+check)
	repo.expect(1, "nothing was changed: the tests have not passed", deploy)
	repo.expect(1, "0 passed, 1 failed", onNode.Replace("unset WEIR_SERVER; weir config apply site.conf --test site.tests\n"))
	repo.expect(0, "", "git checkout site.conf; "+drift)
	repo.expect(0, "upstream: app", onNode.Replace("weir explain --offline http://"+n.Addr+"/\n"))
	repo.expect(1, "site.conf:10: unknown", "sed -i s/secret_api_key/typo/ site.conf; "+check)
}
