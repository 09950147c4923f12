package management

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
)

// window is a browser window showing a page.
type window struct {
	t     *testing.T
	ctx   context.Context
	width int64
}

// openWindow opens a page in a window of the given size.
type openWindow func(url string, width, height int64) window

// openBrowser runs headless Chromium until the test ends.
func openBrowser(t *testing.T) openWindow {
	t.Helper()
	flags := []chromedp.ExecAllocatorOption{
		chromedp.ModifyCmdFunc(func(*exec.Cmd) {}), // otherwise it is killed when the starting thread exits
		chromedp.WSURLReadTimeout(harness.Timeout),
		chromedp.ExecPath(program.Require(t, "chromium")), chromedp.Headless, chromedp.DisableGPU, chromedp.NoFirstRun,
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-background-networking", true), chromedp.Flag("disable-component-update", true),
		chromedp.Flag("disable-sync", true), chromedp.Flag("disable-dev-shm-usage", true), chromedp.Flag("ignore-certificate-errors", true),
		chromedp.Flag("host-resolver-rules", "MAP app.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.*, EXCLUDE localhost"),
	}
	if os.Geteuid() == 0 {
		flags = append(flags, chromedp.NoSandbox)
	}
	process, end := chromedp.NewExecAllocator(t.Context(), flags...)
	t.Cleanup(end)
	browser, end := chromedp.NewContext(process)
	t.Cleanup(end)
	if err := chromedp.Do(browser); err != nil {
		t.Fatal(err)
	}
	return func(url string, width, height int64) window {
		t.Helper()
		tab, end := chromedp.NewContext(browser)
		t.Cleanup(end)
		if err := chromedp.Do(tab, chromedp.EmulateViewport(width, height), chromedp.Navigate(url)); err != nil {
			t.Fatal(err)
		}
		return window{t: t, ctx: tab, width: width}
	}
}

// awaitTrue waits until an expression is true on the page.
func (w window) awaitTrue(expression string) {
	w.t.Helper()
	var text string
	err := harness.WaitFor(w.ctx, func() error {
		ok, err := chromedp.Run(w.ctx, chromedp.Evaluate[bool]("Boolean("+expression+")"))
		if err != nil || ok {
			return err
		}
		text, _ = chromedp.Run(w.ctx, chromedp.Evaluate[string]("document.body.innerText"))
		return fmt.Errorf("%s does not hold", expression)
	})
	if err != nil {
		w.t.Fatalf("%v on the page:\n%s", err, text)
	}
}

// awaitText waits for an element that contains text.
func (w window) awaitText(selector, text string) {
	w.t.Helper()
	w.awaitTrue(fmt.Sprintf("[...document.querySelectorAll(%q)].some((e) => e.innerText.includes(%q))", selector, text))
}

// eval runs a script on the page.
func (w window) eval(script string) {
	w.t.Helper()
	if err := chromedp.Do(w.ctx, chromedp.Evaluate[chromedp.Void](script)); err != nil {
		w.t.Fatal(err)
	}
}

// click waits for a button and clicks it.
func (w window) click(selector, name string) {
	w.t.Helper()
	const find = "[...document.querySelectorAll(%q)].find((e) => e.innerText === %q && !e.disabled)"
	w.awaitAndAct(fmt.Sprintf(find, selector, name), "e.click()")
}

// awaitAndAct waits for an element and runs a script on it, as e. One evaluation does both, because the page may
// render again between two.
func (w window) awaitAndAct(element, script string) {
	w.t.Helper()
	w.awaitTrue(fmt.Sprintf("((e) => { if (e) { %s } return e; })(%s)", script, element))
}

// fill waits for a form field and sets its value, as typing or selecting would.
func (w window) fill(selector, value string) {
	w.t.Helper()
	w.awaitAndAct(fmt.Sprintf("document.querySelector(%q)", selector),
		fmt.Sprintf("e.value = %q; for (const name of ['input', 'change']) e.dispatchEvent(new Event(name));", value))
}

// choose waits for the radio button of a dialog that has the given value, and selects it.
func (w window) choose(value string) {
	w.t.Helper()
	w.click("dialog [value="+value+"]", "")
}

// awaitTexts waits until the first lines of all matching elements, joined by commas, equal want.
func (w window) awaitTexts(selector, want string) {
	w.t.Helper()
	w.awaitTrue(fmt.Sprintf("[...document.querySelectorAll(%q)].map((e) => e.innerText.trim().split('\\n')[0]).join() === %q", selector, want))
}

// checkPage waits until the page has loaded its data, fits the window and shows no invalid value or injected element.
// If WEIR_SCREENSHOTS names a directory, it saves a screenshot there.
func (w window) checkPage(name string) {
	w.t.Helper()
	w.awaitTrue("!/Loading|NaN|Infinity|undefined|null|\\[object|could not be loaded/.test(document.body.innerText)")
	w.awaitTrue("[document.documentElement, ...document.querySelectorAll('.scroll')].every((e) => e.scrollWidth <= e.clientWidth)")
	w.awaitTrue("!document.querySelector('blink, path[d*=NaN]')")
	w.awaitTrue("[...document.querySelectorAll('th')].every((e) => e.textContent === '' || e.querySelector('button'))") // every column sorts
	w.saveScreenshot(name, chromedp.FullScreenshot(100))
}

// saveScreenshot saves the result of capture if WEIR_SCREENSHOTS names a directory.
func (w window) saveScreenshot(name string, capture chromedp.Action[[]byte]) {
	w.t.Helper()
	if dir := os.Getenv("WEIR_SCREENSHOTS"); dir != "" {
		png, err := chromedp.Run(w.ctx, capture)
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, fmt.Sprintf("%s-%d.png", name, w.width)), png, 0o644)
		}
		if err != nil {
			w.t.Fatal(err)
		}
	}
}
