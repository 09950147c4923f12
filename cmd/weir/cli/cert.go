package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/acme"
	"github.com/weir-lb/weir/node/feature/certs"
)

func certSubcommands() []subcommand {
	write := []string{"--request", "--reason"}
	return []subcommand{
		{"list", "", "List certificates with their expiry, next renewal and last error", 0, 0, optionsForReadCommands(), listCertificates},
		{"add", "NAME CERTIFICATE [KEY]", "Store a certificate on all nodes, or replace it", 2, 3, write, addCertificate},
		{"remove", "NAME", "Remove a stored certificate from all nodes", 1, 1, write, removeCertificate},
		{"renew", "NAME", "Order a new certificate from the ACME CA now", 1, 1, write, renewCertificate},
		{"revoke", "NAME [CAUSE]", "Have the ACME CA revoke a certificate, and replace it", 1, 2, write, revokeCertificate},
		{"on-demand", "[NAME]", "List the on-demand certificates", 0, 1, optionsForReadCommands(), listOnDemandCertificates},
		{"dns-record", "", "Print the TXT records for the dns-persist-01 challenge", 0, 0, optionsForReadCommands(), printPersistRecords},
		{"root", "", "Print the root certificate of the local CA", 0, 0, optionsForReadCommands(), printLocalCARoot},
	}
}

func listCertificates(ctx context.Context, e *commandInvocation) error {
	list, err := certs.ListEndpoint.Call(ctx, e.client, admin.Params{"local": "true"})
	if err != nil {
		return err
	}
	return e.printResult(list, func(w io.Writer) {
		if len(list.Certificates) > 0 || list.OnDemand == 0 {
			writeCertificates(w, list.Certificates, time.Now())
		}
		if list.OnDemand > 0 {
			fmt.Fprintf(w, "on-demand certificates: %d; \"weir cert on-demand\" lists them\n", list.OnDemand)
		}
		if list.Warning != "" {
			fmt.Fprintln(w, "warning:", escapeUnprintable(list.Warning))
		}
	})
}

// writeCertificates prints a table of certificates, followed by their errors, which are too long for a column.
func writeCertificates(w io.Writer, list []certs.Info, now time.Time) {
	if len(list) == 0 {
		fmt.Fprintln(w, "no certificates")
		return
	}
	formatTime := func(t time.Time) string {
		if t.IsZero() {
			return "-"
		}
		return t.Local().Format("2006-01-02 15:04")
	}
	var table textTable
	table.addRow("CERTIFICATE", "SOURCE", "NAMES", "ISSUER", "EXPIRES", "NEXT RENEWAL", "STATE")
	for _, c := range list {
		names := strings.Join(c.Names[:min(3, len(c.Names))], ",")
		if len(c.Names) > 3 {
			names += fmt.Sprintf(",+%d", len(c.Names)-3)
		}
		renewal := formatTime(c.NextRenewal)
		if c.Renewing {
			renewal = "requested"
		}
		table.addRow(c.ID(), c.Source, cmp.Or(names, "-"), cmp.Or(c.Issuer, "-"), formatTime(c.NotAfter), renewal, certificateState(&c, now))
	}
	table.write(w)
	for _, c := range list {
		if len(c.MissingNames) > 0 {
			fmt.Fprintln(w, escapeUnprintable(fmt.Sprintf("%s: lacks %s", c.ID(), strings.Join(c.MissingNames, ", "))))
		}
		if !c.PreviousNotAfter.IsZero() {
			fmt.Fprintf(w, "%s: the previous certificate is served; it expires %s\n", escapeUnprintable(c.ID()), formatTime(c.PreviousNotAfter))
		}
		if c.LastError == "" {
			continue
		}
		when := ""
		if !c.LastErrorAt.IsZero() {
			when = " at " + formatTime(c.LastErrorAt)
		}
		fmt.Fprintln(w, escapeUnprintable(fmt.Sprintf("%s: last error%s: %s", c.ID(), when, c.LastError)))
	}
}

func certificateState(c *certs.Info, now time.Time) string {
	switch {
	case c.Unused:
		return "unused"
	case c.Pending && c.Source == certs.SourceOnDemand && c.LastError != "": // only another handshake repeats the order
		return "failed"
	case c.Pending:
		return "pending"
	case c.Revoked:
		return "revoked"
	case now.After(c.NotAfter):
		return "expired"
	case now.Before(c.NotBefore):
		return "not yet valid"
	case c.LastError != "":
		return "renewal failed"
	}
	return "valid"
}

// addCertificate implements `weir cert add`. The CLI process reads the files itself, with the user's permissions, so
// that errors include the file names.
func addCertificate(ctx context.Context, e *commandInvocation) error {
	name := e.args[0]
	files := tlsconfig.KeyPair{Certificate: e.args[1], Key: e.args[len(e.args)-1]}
	loaded, err := (&tlsconfig.FileLoader{ReadFile: readCertificateFile}).LoadCertificate(files, "")
	if err != nil {
		return err
	}
	chain, key, err := tlsconfig.EncodeKeyPair(loaded)
	if err != nil {
		return err
	}
	result, err := certs.AddEndpoint.Send(ctx, e.client, admin.Params{"name": name}, certs.AddRequest{Chain: string(chain), Key: string(key)})
	return e.printChangeResult(result, err, "added certificate %s, valid until %s",
		name, loaded.Leaf.NotAfter.Local().Format(time.DateTime))
}

// maxCertificateFileSize keeps a wrong argument, such as a device, from exhausting memory.
const maxCertificateFileSize = 1 << 20

func readCertificateFile(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxCertificateFileSize+1))
	if len(text) > maxCertificateFileSize {
		return nil, syscall.EFBIG
	}
	return text, err
}

func removeCertificate(ctx context.Context, e *commandInvocation) error {
	result, err := certs.RemoveEndpoint.Call(ctx, e.client, admin.Params{"name": e.args[0]})
	return e.printChangeResult(result, err, "removed certificate %s", e.args[0])
}

func renewCertificate(ctx context.Context, e *commandInvocation) error {
	result, err := certs.RenewEndpoint.Call(ctx, e.client, admin.Params{"name": e.args[0]})
	return e.printChangeResult(result, err, `requested the renewal of %s; "weir cert list" shows the result`, e.args[0])
}

func revokeCertificate(ctx context.Context, e *commandInvocation) error {
	var request acme.RevokeRequest
	if len(e.args) > 1 {
		request.Cause = e.args[1]
	}
	result, err := acme.RevokeEndpoint.Send(ctx, e.client, admin.Params{"name": e.args[0]}, request)
	return e.printChangeResult(result, err, "revoked the certificate %s", e.args[0])
}

func listOnDemandCertificates(ctx context.Context, e *commandInvocation) error {
	params := admin.Params{}
	if len(e.args) > 0 {
		params["name"] = e.args[0]
	}
	list, err := acme.OnDemandEndpoint.Call(ctx, e.client, params)
	if err != nil {
		return err
	}
	return e.printResult(list, func(w io.Writer) { writeCertificates(w, list.Certificates, time.Now()) })
}

func printPersistRecords(ctx context.Context, e *commandInvocation) error {
	list, err := acme.PersistRecordsEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return err
	}
	if len(list.Records) == 0 && len(list.UnknownIssuers) == 0 {
		return errors.New(`no certificate uses dns-persist-01; add "challenge dns-persist-01;" to its issuer and reload`)
	}
	err = e.printResult(list, func(w io.Writer) {
		for _, record := range list.Records {
			fmt.Fprintln(w, record)
		}
	})
	if err == nil && len(list.UnknownIssuers) > 0 {
		err = fmt.Errorf(`the issuer %s has not offered dns-persist-01 yet, or not in the form of drafts 00 and 01, which weir supports; `+
			`"weir cert list" shows how its first order is going`,
			strings.Join(list.UnknownIssuers, ", "))
	}
	return err
}

func printLocalCARoot(ctx context.Context, e *commandInvocation) error {
	root, err := acme.LocalCAEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return err
	}
	return e.printResult(root, func(w io.Writer) { fmt.Fprint(w, root.Certificate) })
}
