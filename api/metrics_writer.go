package api

import (
	"bufio"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// The types of metric families.
const (
	counterType   = "counter"
	gaugeType     = "gauge"
	histogramType = "histogram"
)

// metricsWriter streams metrics in the Prometheus text format. A prometheus.Registry holds all samples in memory, and takes more
// than ten times the CPU time. Write errors are kept in the bufio.Writer.
type metricsWriter struct {
	out       *bufio.Writer
	family    metricSpec
	typeName  string
	hasHeader bool
	labels    []byte // the formatted labels of the current sample
}

// beginFamily starts a metric, whose samples must follow. A metric without samples is left out.
func (w *metricsWriter) beginFamily(m metricSpec, typeName string) {
	w.family = m
	w.typeName = typeName
	w.hasHeader = false
}

// sample writes the value of a counter or gauge.
func (w *metricsWriter) sample(value uint64, labelValues ...string) {
	w.beginSample(labelValues)
	w.endLine(strconv.AppendUint(w.beginLine("", ""), value, 10))
}

// floatSample is like sample, for a value that may be negative or a fraction.
func (w *metricsWriter) floatSample(value float64, labelValues ...string) {
	w.beginSample(labelValues)
	w.endLine(strconv.AppendFloat(w.beginLine("", ""), value, 'g', -1, 64))
}

// histogram writes a histogram. bounds is a result of formatBounds, and buckets are not cumulative.
func (w *metricsWriter) histogram(bounds []string, buckets []uint64, sum float64, labelValues ...string) {
	w.beginSample(labelValues)
	var count uint64
	for i, n := range buckets {
		count += n
		w.endLine(strconv.AppendUint(w.beginLine("_bucket", bounds[i]), count, 10))
	}
	w.endLine(strconv.AppendFloat(w.beginLine("_sum", ""), sum, 'g', -1, 64))
	w.endLine(strconv.AppendUint(w.beginLine("_count", ""), count, 10))
}

// formatBounds returns the "le" labels of a histogram with the given upper bounds and a last, unbounded bucket.
func formatBounds(bounds []time.Duration) []string {
	var seconds []float64
	for _, bound := range bounds {
		seconds = append(seconds, bound.Seconds())
	}
	return formatFloatBounds(seconds)
}

func formatFloatBounds(bounds []float64) (labels []string) {
	for _, bound := range bounds {
		labels = append(labels, fmt.Sprintf(`,le="%g"`, bound))
	}
	return append(labels, `,le="+Inf"`)
}

var labelValueEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

func (w *metricsWriter) beginSample(labelValues []string) {
	if !w.hasHeader {
		w.hasHeader = true
		fmt.Fprintf(w.out, "# HELP %[1]s %[2]s\n# TYPE %[1]s %[3]s\n", w.family.name, w.family.help, w.typeName)
	}
	w.labels = w.labels[:0]
	for i, value := range labelValues {
		if i > 0 {
			w.labels = append(w.labels, ',')
		}
		w.labels = append(w.labels, w.family.labels[i]...)
		w.labels = append(w.labels, `="`...)
		w.labels = append(w.labels, labelValueEscaper.Replace(sanitizeLabel(value))...)
		w.labels = append(w.labels, '"')
	}
}

// beginLine returns a line up to its value.
func (w *metricsWriter) beginLine(nameSuffix, lastLabel string) []byte {
	line := append(w.out.AvailableBuffer(), w.family.name...)
	line = append(line, nameSuffix...)
	if len(w.labels) == 0 {
		return append(line, ' ')
	}
	line = append(line, '{')
	line = append(line, w.labels...)
	line = append(line, lastLabel...)
	return append(line, "} "...)
}

func (w *metricsWriter) endLine(line []byte) {
	_, _ = w.out.Write(append(line, '\n')) // fails only if the client has disconnected
}

// sanitizeLabel makes a label value valid UTF-8, as Prometheus requires. Names in a configuration can be arbitrary bytes.
func sanitizeLabel(value string) string { return strings.ToValidUTF8(value, "\uFFFD") }
