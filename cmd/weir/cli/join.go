package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/monitor"
	"github.com/weir-lb/weir/node/setup"
)

// maxJoinTokenSize limits a join token that is read from stdin, in bytes.
const maxJoinTokenSize = 64 << 10

// undoJoinTimeout bounds the removal of a node whose join has failed.
const undoJoinTimeout = 20 * time.Second

// joinCluster implements `weir cluster join`.
func joinCluster(ctx context.Context, e *commandInvocation) error {
	token, err := readJoinToken(e.args[0])
	if err != nil {
		return err
	}
	node, err := e.opts.setup.nodeOptions(e.program.Host)
	if err != nil {
		return err
	}
	if e.opts.ifNotExists {
		if hasJoined, err := e.reportEarlierJoin(ctx, token, node); hasJoined || err != nil {
			return err
		}
	}
	join, err := setup.PrepareJoin(ctx, e.opts.configOptions(), token, node)
	if err != nil {
		return err
	}
	warning, err := e.confirmMemberBlock(join)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), commandTimeout) // the user may have taken long to confirm
	defer cancel()
	running, err := e.runningStatus(ctx)
	if err == nil {
		err = e.applyJoin(ctx, join, running)
	}
	if err != nil {
		return fmt.Errorf("%w%s", err, prefixIfNonEmpty("; ", warning))
	}
	result := newSetupResult(join.PendingFileChanges, running)
	result.Changed = e.opts.changedField(true)
	result.Warning = warning
	return e.printResult(result, func(w io.Writer) {
		if warning != "" {
			fmt.Fprintln(e.errOut, "warning:", escapeUnprintable(warning))
		}
		if result.Running {
			fmt.Fprintf(w, "node %s at %s joined cluster %s\n", result.Node, result.Address, result.Cluster)
		} else {
			fmt.Fprintf(w, "node %s at %s is configured; start weir, and it joins cluster %s\n", result.Node, result.Address, result.Cluster)
		}
		if result.Witness {
			fmt.Fprintln(w, "it is a witness: it votes and serves no clients, but it stores the cluster's secrets like any other node")
		}
	})
}

// reportEarlierJoin prints the result of a join that has nothing left to do, and reports whether that is the case.
func (e *commandInvocation) reportEarlierJoin(ctx context.Context, token *setup.Token, node setup.NodeOptions) (bool, error) {
	existing, err := setup.FindJoin(ctx, e.opts.configOptions(), token, node)
	if existing == nil {
		return false, err
	}
	running, err := e.runningStatus(ctx)
	if err != nil || (running != nil && running.Cluster == nil) { // an interrupted join has not restarted weir
		return false, err
	}
	result := newSetupResult(existing, running)
	result.Changed = new(false)
	return true, e.printResult(result, result.writeUnchanged)
}

// readJoinToken parses the command's argument, or stdin if that is "-".
func readJoinToken(arg string) (*setup.Token, error) {
	if arg != "-" {
		return setup.ParseToken([]byte(arg))
	}
	text, err := io.ReadAll(io.LimitReader(os.Stdin, maxJoinTokenSize))
	if err != nil {
		return nil, fmt.Errorf("read the join token: %w", err)
	}
	return setup.ParseToken(text)
}

// confirmMemberBlock takes a member's shared_config block out of the join, unless the user consents to it. It returns a warning
// in that case.
func (e *commandInvocation) confirmMemberBlock(join *setup.Join) (warning string, err error) {
	if join.MemberBlock == "" {
		return "", nil
	}
	if e.opts.setup.acceptSharedConfig {
		if !e.opts.printsJSON() {
			fmt.Fprintf(e.out, "using the block of a member:\n%s", join.MemberBlock)
		}
		return "", nil
	}
	mayAsk := !e.opts.printsJSON() && e.program.mayUseTerminal()
	if mayAsk && askOnTerminal("A member lets the shared configuration use these files and ports:\n\n"+join.MemberBlock+
		"\nAnyone who can change that configuration gets this access. Grant it on this machine too?") {
		return "", nil
	}
	warning = fmt.Sprintf("a member's block was not installed, because it grants the cluster access to files or ports: %s; "+
		"this node refuses a version that needs that access; join with --accept-shared-config, or add your own block to %s",
		strings.Join(strings.Fields(join.MemberBlock), " "), join.Config.File)
	return warning, join.DeclineMemberBlock()
}

// askOnTerminal reports whether the user answers a question with yes. It uses the controlling terminal, because stdin may be a
// pipe, and returns false if the command is not interactive.
func askOnTerminal(question string) bool {
	if !term.IsTerminal(int(os.Stderr.Fd())) {
		return false
	}
	tty, err := os.OpenFile("/dev/tty", os.O_RDWR, 0)
	if err != nil {
		return false
	}
	defer tty.Close()
	fmt.Fprintf(tty, "%s [y/N] ", question)
	answer, _ := bufio.NewReader(tty).ReadString('\n') // an error leaves no answer, which means no
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes"
}

// applyJoin changes the files and, if weir is running, waits until it has joined. running is nil if it is not.
func (e *commandInvocation) applyJoin(ctx context.Context, join *setup.Join, running *monitor.Status) error {
	if running == nil {
		return join.Apply(ctx)
	}
	if !join.HasQuorum {
		return admin.Errorf(admin.NoQuorum, `nothing was changed, because cluster %q has no quorum and cannot admit a node; `+
			`"weir cluster status" on a member shows which nodes are missing`, join.Config.Cluster.Name)
	}
	if err := join.Apply(ctx); err != nil {
		return err
	}
	isClusterNode := running.Cluster != nil
	if isClusterNode && !join.ChangesFiles() {
		return e.awaitMembership(ctx, join.PendingFileChanges)
	}
	return e.restartAsClusterNode(ctx, join.PendingFileChanges, func(cause error) error {
		if join.MemberBlockUnknown {
			cause = fmt.Errorf(`%w; if the members' "shared_config" blocks are not empty, first copy one to %s`, cause, join.Config.File)
		}
		if isClusterNode { // the old process runs as the same node, so it keeps the membership and the data
			return revertFiles(join.PendingFileChanges, cause)
		}
		return undoJoin(join, cause)
	})
}

// undoJoin removes the node from the cluster and restores the files. It returns an error that says what remains.
func undoJoin(join *setup.Join, cause error) error {
	ctx, cancel := context.WithTimeout(context.Background(), undoJoinTimeout)
	defer cancel()
	leaveErr := join.Leave(ctx)
	revertErr := join.Revert()
	if leaveErr == nil && revertErr == nil {
		return fmt.Errorf("the join was undone, because %w", cause)
	}
	if revertErr != nil {
		cause = fmt.Errorf("%w; the changes to the files could not be undone: %w", cause, revertErr)
	}
	if leaveErr != nil {
		cause = fmt.Errorf(`%w; the cluster may still list this node (%v): repeat the command, or run "weir cluster remove %s" on a member`,
			cause, leaveErr, join.Config.Cluster.Node)
	}
	return cause
}
