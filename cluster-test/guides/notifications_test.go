package guides

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/mail"
	"net/textproto"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

const notificationsGuide = "docs/guides/notifications.md"

// notificationSetup has the scripts of the guide, and the servers that they talk to.
type notificationSetup struct {
	dir, smtpURL string
	mails, posts chan string
}

func newNotificationSetup(t *testing.T) *notificationSetup {
	program.Require(t, "jq")
	program.Require(t, "curl")
	s := &notificationSetup{dir: t.TempDir(), mails: make(chan string, 100), posts: make(chan string, 100)}
	webhook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var post struct{ Text string }
		if err := json.NewDecoder(r.Body).Decode(&post); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		s.posts <- post.Text
	}))
	t.Cleanup(webhook.Close)
	s.smtpURL = "smtp://" + serveConnections(t, s.receiveMail)
	for name, text := range map[string]string{
		"weir-mail":    harness.CodeBlocks(t, notificationsGuide, "## Send mail")[0].Text,
		"weir-chat":    harness.CodeBlocks(t, notificationsGuide, "## Post to a chat webhook")[0].Text,
		"webhook.curl": fmt.Sprintf("url = %q\n", webhook.URL),
	} {
		// A child that another test forks must not inherit a descriptor for writing, or the script would be busy.
		write := exec.Command("sh", "-c", `cat >"$0" && chmod 755 "$0"`, filepath.Join(s.dir, name))
		write.Stdin = strings.NewReader(text)
		if out, err := write.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	return s
}

// serveConnections calls serve for each connection to the address that it returns.
func serveConnections(t *testing.T, serve func(*textproto.Conn)) (addr string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			serve(textproto.NewConn(conn))
			conn.Close()
		}
	}()
	return l.Addr().String()
}

func (s *notificationSetup) receiveMail(c *textproto.Conn) {
	for reply := "220 ready"; c.PrintfLine("%s", reply) == nil; reply = "250 ok" {
		line, err := c.ReadLine()
		if err != nil {
			return
		}
		if line == "DATA" && c.PrintfLine("354 continue") == nil {
			text, _ := c.ReadDotBytes() // the test checks the text
			s.mails <- string(text)
		}
	}
}

func awaitNotification(t *testing.T, messages <-chan string) string {
	t.Helper()
	select {
	case text := <-messages:
		return text
	case <-time.After(2 * time.Minute):
		t.Fatal("no notification has arrived")
		return ""
	}
}

// awaitMail returns the next mail, which must have only the script's four headers.
func (s *notificationSetup) awaitMail(t *testing.T) (subject, body string) {
	t.Helper()
	m, err := mail.ReadMessage(strings.NewReader(awaitNotification(t, s.mails)))
	if err != nil || len(m.Header) != 4 || m.Header.Get("To") != "ops@example.com" {
		t.Fatalf("got %+v, %v", m, err)
	}
	text, _ := io.ReadAll(m.Body) // it is in memory
	return m.Header.Get("Subject"), string(text)
}

// A backend's response is part of a problem, and stays text in a mail and in a chat.
func TestNotificationsGuide(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := newNotificationSetup(t)
	backend := serveConnections(t, func(c *textproto.Conn) { _ = c.PrintfLine("$(id) `id` <!channel> \xff\r\nBcc: x@example.com") })
	local := strings.NewReplacer("/usr/local/bin", s.dir, "/etc/weir", s.dir, "smtp://mail.example.com", s.smtpURL, "pager@", "ops@")
	c := harness.NewCluster(t, 1)
	n := c.Nodes[0]
	n.MainConf = local.Replace(harness.CodeBlocks(t, notificationsGuide, "## Post to a chat webhook")[1].Text) +
		`stream { match ok { expect "OK"; } upstream db { zone db 64k; server ` + backend + "; health_check match=ok; } }"
	c.Configure("server { listen LISTEN; }")
	c.Start()
	c.AwaitFormed()
	n.CLI("notify", "test")
	if subject, _ := s.awaitMail(t); !strings.HasSuffix(subject, "] test: notifications from node "+n.Name+" work") {
		t.Errorf("the subject of the test: %s", subject)
	}
	if post := awaitNotification(t, s.posts); !strings.Contains(post, "] test: ") {
		t.Errorf("the post of the test: %s", post)
	}

	subject, body := s.awaitMail(t)
	if !strings.HasSuffix(subject, "] critical: stream/db: no server is up: 1 of 1 servers are failing") || !strings.Contains(body, "restore a server") {
		t.Errorf("got the mail %s\n%s", subject, body)
	}
	if post := awaitNotification(t, s.posts); !strings.Contains(post, `did not match: "$(id) 'id' &lt;!channel&gt; \xff"`) {
		t.Errorf("got the post %s", post)
	}
}

// The scripts accept the message of the reference, and fail unless they have delivered it.
func TestNotificationScripts(t *testing.T) {
	t.Parallel()
	s := newNotificationSetup(t)
	message := harness.CodeBlocks(t, "docs/reference/notifications.md", "")[0].Text
	message = strings.Replace(message, "start weir on", `$(id)\r\n.\r\nMAIL FROM:<x>`, 1)
	run := func(name string, args ...string) error {
		cmd := exec.Command(filepath.Join(s.dir, name), args...)
		cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
		cmd.Stdin = strings.NewReader(message)
		return cmd.Run()
	}
	webhook := filepath.Join(s.dir, "webhook.curl")
	if err := run("weir-mail", s.smtpURL, "weir@example.com", "ops@example.com"); err != nil {
		t.Fatal(err)
	}
	const summary = "[weir shop] warning: node lb3 is unreachable: it does not respond to gossip pings"
	if subject, body := s.awaitMail(t); subject != summary || !strings.Contains(body, "  $(id)??.??MAIL FROM:<x> the node") {
		t.Errorf("got the mail %s\n%s", subject, body)
	}
	if err := run("weir-chat", webhook); err != nil {
		t.Fatal(err)
	}
	if post := awaitNotification(t, s.posts); post != "```\n"+summary+"\n```" {
		t.Errorf("got the post %s", post)
	}

	refusing := httptest.NewServer(http.NotFoundHandler())
	defer refusing.Close()
	if err := os.WriteFile(webhook, fmt.Appendf(nil, "url = %q\n", refusing.URL), 0o600); err != nil {
		t.Fatal(err)
	}
	busy := serveConnections(t, func(c *textproto.Conn) { _ = c.PrintfLine("421 busy") })
	if run("weir-chat", webhook) == nil || run("weir-mail", "smtp://"+busy, "weir@example.com", "ops@example.com") == nil {
		t.Error("a script has succeeded although its server has refused the message")
	}
}
