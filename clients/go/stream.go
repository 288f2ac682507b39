package insi

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"
)

const (
	pingSeconds   = "2"
	streamSilence = 5 * time.Second // two pings, and a little more
)

// A stream reads Server-Sent Events. It resumes at another node when its connection fails.
type stream struct {
	client   *Client
	path     string // with the query
	cursor   string // the last id
	frame    []byte // the data with that id, until next has returned it
	resp     *response
	lines    *bufio.Reader
	opened   time.Time
	failures int         // connections in a row that did not last
	isOpen   atomic.Bool // for other goroutines
}

// open connects. A node first sends the id from which the stream begins, and without that id a
// subscriber could not resume. So it is part of the attempt.
func (s *stream) open(ctx context.Context) error {
	r := &request{method: http.MethodGet, path: s.path, isStream: true, patience: streamSilence * 3 / 5}
	if s.cursor != "" {
		r.path += "&after=" + url.QueryEscape(s.cursor)
	}
	return s.client.send(ctx, r, func(resp *response) error {
		s.resp, s.lines, s.opened = resp, bufio.NewReader(resp.Body), time.Now()
		resp.body.silence = streamSilence
		if err := s.readBlock(); err != nil {
			s.close()
			return fmt.Errorf("the stream did not begin: %w", err)
		}
		resp.body.open = nil // its pings do not show that the node can serve calls
		s.isOpen.Store(true)
		return nil
	})
}

func (s *stream) close() {
	if s.resp != nil {
		s.isOpen.Store(false)
		s.resp.Body.Close()
		s.resp = nil
	}
}

// readBlock reads up to an empty line. The id counts only then: a frame that was cut off must come
// again.
func (s *stream) readBlock() error {
	for id, data := s.cursor, []byte(nil); ; {
		line, err := s.lines.ReadBytes('\n')
		if err != nil {
			return err
		}
		line = bytes.TrimRight(line, "\r\n")
		if len(line) == 0 {
			s.cursor, s.frame = id, data
			return nil
		}
		name, value, _ := bytes.Cut(line, []byte(":"))
		switch value = bytes.TrimPrefix(value, []byte(" ")); string(name) {
		case "id":
			id = string(value)
		case "data":
			data = value // a frame is one line
		}
	}
}

// next returns the next frame, through outages of any length.
func (s *stream) next(ctx context.Context) ([]byte, error) {
	for s.client.interrupted(ctx) == nil {
		if frame := s.frame; len(frame) > 0 {
			s.frame = nil
			return frame, nil
		}
		if s.resp == nil {
			err := s.open(ctx)
			if err == nil || s.client.interrupted(ctx) != nil {
				continue
			}
			if s.client.isFatal(err) {
				return nil, err
			}
			s.client.report("cannot resume a stream", err, "path", s.path)
		} else {
			if s.readBlock() == nil || s.client.interrupted(ctx) != nil {
				continue
			}
			s.client.leave(s.resp.node)
			s.close()
			if time.Since(s.opened) > time.Second {
				s.failures = 0
			}
		}
		s.failures++
		s.client.sleep(ctx, backoff(s.failures, firstPause, longestPause))
	}
	return nil, s.client.interrupted(ctx)
}

func (c *Client) newStream(path string, query url.Values, after string) *stream {
	query.Set("ping", pingSeconds)
	return &stream{client: c, path: path + "?" + query.Encode(), cursor: after}
}

// follow opens a stream now, and returns its decoded frames. An error is the last item. A second
// loop continues where the first one ended.
func follow[T any](ctx context.Context, s *stream, decode func(frame []byte, cursor string) (T, error)) iter.Seq2[T, error] {
	err := s.open(ctx)
	return func(yield func(T, error) bool) {
		defer s.close()
		for err == nil {
			var frame []byte
			var value T
			if frame, err = s.next(ctx); err == nil {
				value, err = decode(frame, s.cursor)
			}
			if err == nil && !yield(value, nil) {
				return
			}
		}
		yield(*new(T), err)
	}
}
