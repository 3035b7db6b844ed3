package main

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// A prime, so that the ring does not align with batch sizes or partition counts.
	ringSize = 9973
	// Gives latencies a resolution of about 1%.
	bucketsPerDoubling = 64
)

// A valueRing supplies values without generating them during the measurement.
type valueRing []byte

func newValueRing() valueRing {
	ring := make(valueRing, ringSize**valueBytes)
	must(rand.Read(ring))
	if *useJSON {
		for index := range ringSize {
			fillWithJSON(ring.at(index))
		}
	}
	return ring
}

// fillWithJSON overwrites random bytes with order lines, except for the last ones, which identify the value.
func fillWithJSON(value []byte) {
	var text []byte
	for at := 0; len(text) < len(value); at += 6 {
		text = fmt.Appendf(text, `{"product":"sku-%x","quantity":%d,"price":%d.99,"currency":"EUR","status":"ordered"},`,
			value[at:at+4], value[at+4]%10, value[at+5])
	}
	copy(value[:len(value)-8], text)
}

// requests counts the requests that write or read records.
var requests atomic.Int64

func (ring valueRing) at(index int) []byte {
	return ring[index%ringSize**valueBytes:][:*valueBytes]
}

// fingerprint identifies a value by its ends. The sum over a topic reveals lost and duplicated
// records in any order. With 16 bits, that sum stays exact as a JSON number.
func fingerprint(value []byte) uint16 {
	return binary.BigEndian.Uint16(value) ^ binary.BigEndian.Uint16(value[len(value)-2:])
}

type result struct {
	IsTick             bool    `json:"isTick,omitempty"`
	Records            int     `json:"records"`
	Requests           int64   `json:"requests"`
	Sum                uint64  `json:"sum"`
	Seconds            float64 `json:"seconds"`
	MegabytesPerSecond float64 `json:"megabytesPerSecond"`
	CPUSeconds         float64 `json:"cpuSeconds"`
	P50Ms              float64 `json:"p50Ms"`
	P99Ms              float64 `json:"p99Ms"`
	// The longest time between two acknowledgements.
	MaxGapMs float64 `json:"maxGapMs"`
	// Set by create: the broker that leads partition 0.
	Leader int32 `json:"leader,omitempty"`
}

// A window accumulates the records of a period.
type window struct {
	start    time.Time
	startCPU float64
	records  int
	sum      uint64
	maxGap   time.Duration
	// A logarithmic histogram of microseconds.
	latencies [40 * bucketsPerDoubling]int
	timed     int
}

func newWindow() *window {
	return &window{start: time.Now(), startCPU: cpuSeconds()}
}

func (w *window) percentileMs(fraction float64) float64 {
	seen := 0
	for bucket, count := range w.latencies {
		seen += count
		if seen > 0 && float64(seen) >= fraction*float64(w.timed) {
			return math.Exp2(float64(bucket+1)/bucketsPerDoubling) / 1000
		}
	}
	return 0
}

func (w *window) result() result {
	elapsed := time.Since(w.start).Seconds()
	return result{
		Records:            w.records,
		Requests:           requests.Load(),
		Sum:                w.sum,
		Seconds:            elapsed,
		MegabytesPerSecond: float64(w.records**valueBytes) / 1e6 / elapsed,
		CPUSeconds:         cpuSeconds() - w.startCPU,
		P50Ms:              w.percentileMs(0.5),
		P99Ms:              w.percentileMs(0.99),
		MaxGapMs:           w.maxGap.Seconds() * 1000,
	}
}

// A meter measures a whole run and its current second. It is safe for concurrent use.
type meter struct {
	mutex         sync.Mutex
	total, second *window
	lastAck       time.Time
}

func startMeter() *meter {
	m := &meter{total: newWindow(), second: newWindow()}
	if *ticks {
		go m.reportEverySecond()
	}
	return m
}

func (m *meter) reportEverySecond() {
	for range time.Tick(time.Second) {
		m.mutex.Lock()
		line := m.second.result()
		m.second = newWindow()
		m.mutex.Unlock()
		line.IsTick = true
		report(line)
	}
}

// count records a value without a latency.
func (m *meter) count(value []byte) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	m.add(value)
}

// acknowledge records a value's latency from when it was due, even if it was sent later.
func (m *meter) acknowledge(value []byte, due time.Time) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	m.add(value)
	now := time.Now()
	bucket := int(math.Log2(float64(max(1, now.Sub(due).Microseconds()))) * bucketsPerDoubling)
	for _, w := range [...]*window{m.total, m.second} {
		if w == m.second || due.Sub(w.start).Seconds() >= rampUpSeconds() {
			w.latencies[bucket]++
			w.timed++
		}
		if !m.lastAck.IsZero() {
			w.maxGap = max(w.maxGap, now.Sub(m.lastAck))
		}
	}
	m.lastAck = now
}

// rampUpSeconds is the start of a timed run that its percentiles leave out, while connections open.
func rampUpSeconds() float64 {
	return min(1, *seconds/4)
}

func (m *meter) add(value []byte) {
	for _, w := range [...]*window{m.total, m.second} {
		w.records++
		w.sum += uint64(fingerprint(value))
	}
}

func (m *meter) result() result {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	return m.total.result()
}

func cpuSeconds() float64 {
	var used syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &used))
	return time.Duration(used.Utime.Nano() + used.Stime.Nano()).Seconds()
}
