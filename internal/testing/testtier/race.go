//go:build race

package testtier

const hasRaceDetector = true
