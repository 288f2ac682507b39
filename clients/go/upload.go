package insi

import (
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"
)

// An upload is the content of a blob on its way from the user's reader. A request without one has
// a nil upload, whose methods work, too.
type upload struct {
	source      io.Reader
	start, size int64 // the size is -1 if the source cannot seek

	mu           sync.Mutex  // net/http may still read after a request has ended
	current      *uploadBody // only this one may read
	taken        int64
	isWhole      bool
	began, moved time.Time // when the attempt began, and when it last took bytes
	err          error     // of the source
}

func newUpload(source io.Reader) (*upload, error) {
	u := &upload{source: source, size: -1}
	seeker, ok := source.(io.Seeker)
	if !ok {
		return u, nil
	}
	start, err := seeker.Seek(0, io.SeekCurrent)
	if err != nil {
		return u, nil // a pipe
	}
	// Files such as those of /proc have content, but claim to be empty.
	if end, err := seeker.Seek(0, io.SeekEnd); err == nil && end > start {
		u.start, u.size = start, end-start
	}
	_, err = seeker.Seek(start, io.SeekStart)
	return u, err
}

// attach makes the upload the body of an attempt, which then fails only if it makes no progress.
func (u *upload) attach(req *http.Request, watchdog *time.Timer, silence time.Duration) {
	if u == nil {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.current, u.isWhole = &uploadBody{u, watchdog, silence}, false
	u.began = time.Now()
	u.moved = u.began
	req.Body, req.ContentLength = u.current, u.size
	req.Header.Set("Expect", "100-continue") // so that a refusal leaves the source untouched
}

// detach ends the attempt, and reports whether it has taken all of the content.
func (u *upload) detach() bool {
	if u == nil {
		return true
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.current = nil
	return u.isWhole
}

// duration returns for how long the last attempt has made progress.
func (u *upload) duration() time.Duration {
	if u == nil {
		return 0
	}
	return u.moved.Sub(u.began)
}

// rewind reports whether there can be another attempt.
func (u *upload) rewind() bool {
	if u == nil || u.taken == 0 {
		return true
	}
	if u.size < 0 {
		return false
	}
	u.taken = 0
	_, err := u.source.(io.Seeker).Seek(u.start, io.SeekStart)
	return err == nil
}

type uploadBody struct {
	*upload
	watchdog *time.Timer
	silence  time.Duration
}

func (b *uploadBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.current != b:
		return 0, http.ErrBodyReadAfterClose
	case b.isWhole:
		return 0, io.EOF
	case b.size >= 0:
		p = p[:min(int64(len(p)), b.size-b.taken)]
	}
	b.watchdog.Stop() // a slow source is not the node's fault
	n, err := b.source.Read(p)
	b.watchdog.Reset(b.silence)
	b.taken, b.moved = b.taken+int64(n), time.Now()
	if b.taken == b.size || err == io.EOF && b.size < 0 {
		b.isWhole = true
		return n, io.EOF
	}
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		b.err = fmt.Errorf("insi: cannot read the content of the blob: %w", err)
	}
	return n, err
}

func (b *uploadBody) Close() error { return nil }
