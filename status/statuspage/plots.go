package statuspage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"sync"
	"time"

	"kineshim/internal/fsutil"
)

const (
	// SampleEvery is how often a sample should be taken.
	SampleEvery = 10 * time.Second
	// maxPoints is how many points each plot has.
	maxPoints = 360
)

// spans are the plots. Their steps make the points cover an hour, a day and a month.
var spans = map[string]time.Duration{"hour": SampleEvery, "day": 4 * time.Minute, "month": 2 * time.Hour}

// Sample has the plotted values: writes per second, commit latency in milliseconds, and replication
// lag in seconds. NaN: not known.
type Sample [3]float64

// lag is the index of the value that is aggregated by maximum instead of average.
const lag = 2

// Plots keeps samples of an hour, a day and a month, in about 30 KB.
type Plots struct {
	mu    sync.Mutex // guards plots
	plots map[string]*plot
}

// plot has evenly spaced points, oldest first. A value that isn't known is -1.
type plot struct {
	// Step is the interval and Last the end of the newest point, both in seconds.
	Step   int64        `json:"step"`
	Last   int64        `json:"last"`
	Points [][3]float32 `json:"points"`

	// sum and count accumulate the incomplete point.
	sum, count [3]float64
}

// LoadPlots reads the file, which may be missing.
func LoadPlots(path string) (*Plots, error) {
	p := &Plots{plots: map[string]*plot{}}
	for name, step := range spans {
		p.plots[name] = &plot{Step: int64(step / time.Second), Points: [][3]float32{}}
	}
	b, err := fsutil.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	var stored map[string]*plot
	if err == nil {
		err = json.Unmarshal(b, &stored)
	}
	if err != nil {
		return p, fmt.Errorf("starting with empty plots: %w", err)
	}
	for name, own := range p.plots {
		if s := stored[name]; s != nil && s.Step == own.Step && len(s.Points) <= maxPoints {
			p.plots[name] = s
		}
	}
	return p, nil
}

// Save writes the file. A point that isn't complete is lost.
func (p *Plots) Save(path string) error { return fsutil.WriteDurably(path, p.encode(), 0o600) }

func (p *Plots) encode() []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	b, err := json.Marshal(p.plots)
	if err != nil {
		panic(err) // these types can always be encoded
	}
	return b
}

// Add adds a sample.
func (p *Plots) Add(now time.Time, s Sample) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, one := range p.plots {
		one.advance(now.Unix())
		one.add(s)
	}
}

// advance completes points until the current one includes now. If the clock was set back, new
// points replace those after now.
func (p *plot) advance(now int64) {
	ends := now/p.Step*p.Step + p.Step
	missing := (ends - p.Last) / p.Step
	if p.Last == 0 || missing < 0 {
		earlier := max(0, int64(len(p.Points))+min(missing, 0))
		*p = plot{Step: p.Step, Last: ends, Points: p.Points[:earlier]}
		return
	}
	for range min(missing, maxPoints) {
		p.Points = append(p.Points, p.point())
		p.sum, p.count = [3]float64{}, [3]float64{}
	}
	if old := len(p.Points) - maxPoints; old > 0 {
		p.Points = append(p.Points[:0], p.Points[old:]...)
	}
	p.Last = ends
}

func (p *plot) add(s Sample) {
	for i, v := range s {
		switch {
		case math.IsNaN(v) || math.IsInf(v, 0):
		case i == lag:
			p.sum[i], p.count[i] = max(p.sum[i], v), 1
		default:
			p.sum[i], p.count[i] = p.sum[i]+v, p.count[i]+1
		}
	}
}

func (p *plot) point() (values [3]float32) {
	for i := range values {
		values[i] = -1
		if p.count[i] > 0 {
			values[i] = float32(math.Round(p.sum[i]/p.count[i]*100) / 100)
		}
	}
	return values
}
