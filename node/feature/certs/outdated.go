package certs

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

// FileReport is what a node tells the others about the certificates that it loaded from files. They are not replicated, so they can
// differ between nodes.
type FileReport struct {
	Certificates []FileCertificate `json:"certificates"`
	ConfigLoaded time.Time         `json:"configuration_since"`
}

// FileCertificate is a certificate in a FileReport.
type FileCertificate struct {
	File     string    `json:"file"`
	Names    []string  `json:"names"`
	NotAfter time.Time `json:"until,omitzero"`
}

// FileCertificates returns the certificates that this node loaded from files.
func (svc *Service) FileCertificates() (list []FileCertificate) {
	for _, from := range svc.balancer.Certificates() {
		if c := certificateOf(from); c.Source == SourceFile {
			list = append(list, FileCertificate{File: c.File, Names: c.Names, NotAfter: c.NotAfter})
		}
	}
	return list
}

// maxCertExpiryDiffAcrossNodes is how far the expiry times of a certificate may differ between nodes and be only a notice, since
// each node may have obtained its own.
const maxCertExpiryDiffAcrossNodes = time.Hour

// certsByNodeIndependentKey indexes a node's certificates by keys that are the same on other nodes, whose files may be in
// other directories. Certificates for the same names, such as an RSA and an ECDSA one, are numbered by path.
func certsByNodeIndependentKey(list []FileCertificate) map[string]FileCertificate {
	byKey := map[string]FileCertificate{}
	seen := map[string]int{}
	for _, c := range slices.SortedFunc(slices.Values(list), func(a, b FileCertificate) int { return cmp.Compare(a.File, b.File) }) {
		names := strings.Join(slices.Sorted(slices.Values(c.Names)), " ")
		seen[names]++
		byKey[fmt.Sprint(names, " ", seen[names])] = c
	}
	return byKey
}

// OutdatedProblems reports the nodes that serve a certificate which another node has replaced.
func OutdatedProblems(reports []FileReport, nodes []string) (list []admin.Problem) {
	if len(reports) < 2 {
		return nil
	}
	type source struct {
		report int
		expiry time.Time
	}
	newest := map[string]source{}
	for i, r := range reports {
		for key, c := range certsByNodeIndependentKey(r.Certificates) {
			if c.NotAfter.After(newest[key].expiry) {
				newest[key] = source{i, c.NotAfter}
			}
		}
	}
	for i, r := range reports {
		for key, c := range certsByNodeIndependentKey(r.Certificates) {
			n := newest[key]
			if !c.NotAfter.Before(n.expiry) {
				continue
			}
			info := Info{File: c.File, Names: c.Names}
			text := fmt.Sprintf("node %s serves an older certificate in %s", nodes[i], info.label())
			cause := fmt.Sprintf("this certificate is valid until %s, while the one on node %s is valid until %s",
				admin.FormatUTC(c.NotAfter), nodes[n.report], admin.FormatUTC(n.expiry))
			p := problemKinds.New(KindOutdatedCertificate, c.File, text, cause, nodes[i])
			p.Since = reports[n.report].ConfigLoaded
			if n.expiry.Sub(c.NotAfter) < maxCertExpiryDiffAcrossNodes {
				p.Severity = admin.Notice
			}
			list = append(list, p)
		}
	}
	return list
}
