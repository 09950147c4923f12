package ingress

import (
	"slices"

	"github.com/weir-lb/weir/discovery/kube"
)

// Check returns the reports of objects. Unlike a Translator, it continues after a ConfigMap that would be rejected, whose report is then
// closed. It also checks the skipped Ingresses, if the objects are partial or none is served. See [NewTranslator] for isPartial.
func Check(o Options, objects *kube.Objects, isPartial bool) ([]*Report, error) {
	t, err := NewTranslator(o, isPartial, nil)
	if err != nil {
		return nil, err
	}
	defer t.Close()
	t.isChecking = true
	result, err := t.Translate(objects, nil)
	if err != nil {
		return nil, err
	}
	isServed := func(r *Report) bool { return r.Kind == kube.Ingresses.Name && r.Skipped == "" }
	if !isPartial && slices.ContainsFunc(result.Reports, isServed) { // the others belong to other controllers
		return result.Reports, nil
	}
	return result.Reports, t.checkSkipped(objects.Clone(), result.Reports)
}

// checkSkipped gives the reports of skipped Ingresses the findings that they would have if only they were served.
func (t *Translator) checkSkipped(objects *kube.Objects, reports []*Report) error {
	skipped := map[kube.Ref]*Report{}
	for _, r := range reports {
		if r.Skipped != "" {
			skipped[r.Ref()] = r
		} else if r.Kind == kube.Ingresses.Name {
			delete(objects.Ingresses, r.Ref())
		}
	}
	t.skipsNothing = true
	result, err := t.Translate(objects, nil)
	for _, r := range result.Reports {
		if r.Kind == kube.Ingresses.Name {
			skipped[r.Ref()].Findings = r.Findings
		}
	}
	return err
}
