package integration

import (
	"fmt"
	"io/ioutil"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

// gate stands before one port of a member and passes connections on, until it is told to treat them badly.
type gate struct {
	listener net.Listener
	target   string
	// Whose members connect here, if they do.
	cluster *cluster

	mutex   sync.Mutex
	passing map[*passage]bool
	// New connections wait until this is closed.
	open chan struct{}
	done chan struct{}
	dark bool
	lost map[*member]bool
	work sync.WaitGroup
}

// passage is one connection through a gate.
type passage struct {
	inside, outside net.Conn
	from            *member
	dark            bool
}

func (p *passage) close() {
	p.inside.Close()
	p.outside.Close()
}

func newGate(address url.URL, port int, c *cluster) (*gate, error) {
	listener, err := net.Listen("tcp", address.Host)
	if err != nil {
		return nil, err
	}
	g := &gate{
		listener: listener, target: fmt.Sprintf("127.0.0.1:%d", port), cluster: c,
		passing: map[*passage]bool{}, open: make(chan struct{}), done: make(chan struct{}), lost: map[*member]bool{},
	}
	close(g.open)
	g.work.Add(1)
	go g.serve()
	return g, nil
}

func (g *gate) serve() {
	defer g.work.Done()
	for {
		outside, err := g.listener.Accept()
		if err != nil {
			return
		}
		g.mutex.Lock()
		open := g.open
		g.mutex.Unlock()
		select {
		case <-open:
		case <-g.done:
			outside.Close()
			return
		}
		inside, err := net.Dial("tcp", g.target)
		if err != nil {
			outside.Close()
			continue
		}
		p := &passage{inside: inside, outside: outside}
		if g.cluster != nil {
			p.from = g.cluster.memberBehind(outside)
		}
		g.mutex.Lock()
		select {
		case <-g.done:
			p.close()
		default:
		}
		p.dark = g.dark || g.lost[p.from]
		g.passing[p] = true
		g.mutex.Unlock()
		g.work.Add(2)
		go g.copy(p, inside, outside)
		go g.copy(p, outside, inside)
	}
}

func (g *gate) copy(p *passage, to, from net.Conn) {
	defer g.work.Done()
	buffer := make([]byte, 32*1024)
	for {
		count, err := from.Read(buffer)
		g.mutex.Lock()
		dark := p.dark
		g.mutex.Unlock()
		if count > 0 && !dark {
			if _, failure := to.Write(buffer[:count]); failure != nil {
				err = failure
			}
		}
		if err != nil {
			p.close()
			g.mutex.Lock()
			delete(g.passing, p)
			g.mutex.Unlock()
			return
		}
	}
}

// close ends the gate and everything that passes.
func (g *gate) close() {
	g.listener.Close()
	g.mutex.Lock()
	select {
	case <-g.done:
	default:
		close(g.done)
	}
	g.mutex.Unlock()
	g.drop()
	g.work.Wait()
}

// drop ends the connections that pass.
func (g *gate) drop() { g.each(func(p *passage) { p.close() }) }

func (g *gate) each(do func(*passage)) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	for p := range g.passing {
		do(p)
	}
}

// pause makes new connections wait.
func (g *gate) pause() {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	g.open = make(chan struct{})
}

func (g *gate) resume() {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	close(g.open)
}

// darken loses what is sent through connections, without ending them.
func (g *gate) darken() {
	g.mutex.Lock()
	g.dark = true
	g.mutex.Unlock()
	g.each(func(p *passage) { p.dark = true })
}

func (g *gate) lighten() {
	g.mutex.Lock()
	g.dark = false
	g.mutex.Unlock()
	g.drop()
}

// cut loses what comes from and goes to a member that connects here.
func (g *gate) cut(from *member) {
	g.mutex.Lock()
	g.lost[from] = true
	g.mutex.Unlock()
	g.each(func(p *passage) { p.dark = p.dark || p.from == from })
}

func (g *gate) join(from *member) {
	g.mutex.Lock()
	delete(g.lost, from)
	g.mutex.Unlock()
	g.each(func(p *passage) {
		if p.from == from {
			p.close()
		}
	})
}

// memberBehind finds the member whose process holds the other end of a connection: all have the same address.
func (c *cluster) memberBehind(conn net.Conn) *member {
	table, err := ioutil.ReadFile("/proc/net/tcp")
	if err != nil {
		return nil
	}
	theirs := fmt.Sprintf(":%04X", conn.RemoteAddr().(*net.TCPAddr).Port)
	ours := fmt.Sprintf(":%04X", conn.LocalAddr().(*net.TCPAddr).Port)
	socket := ""
	for _, line := range strings.Split(string(table), "\n") {
		if fields := strings.Fields(line); len(fields) > 9 && strings.HasSuffix(fields[1], theirs) && strings.HasSuffix(fields[2], ours) {
			socket = "socket:[" + fields[9] + "]"
		}
	}
	for _, m := range c.Members {
		if !m.running() {
			continue
		}
		descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", m.process.Process.Pid))
		for _, descriptor := range descriptors {
			if held, _ := os.Readlink(descriptor); held == socket {
				return m
			}
		}
	}
	return nil
}
