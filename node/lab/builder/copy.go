package main

import (
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

const (
	// The copy is a module of this name, because those before 2021 have none.
	moduleName  = "solution"
	mainPackage = "whitewater_main"
	adapterName = "whitewater.lab"
	// Without a go.mod, Go has the language of this version: the last whose loops share their variables.
	defaultModule = "module " + moduleName + "\n\ngo 1.21\n"
)

var (
	moduleLine   = regexp.MustCompile(`(?m)^module\s+"?([^"\s]+)"?`)
	relativePath = regexp.MustCompile(`=>\s*(\.\.?/\S*)`)
	// The course's tests, and the server that they run, import testing or declare these types.
	testCode   = regexp.MustCompile(`(?m)^\s*(import\s+)?"testing"|^type (rfsrv|Rfproxy) `)
	raftMethod = regexp.MustCompile(`(?m)^func \(\w+ \*Raft\)`)
)

// edits change the course's packages, without moving a line. A Call goes to the node's transport, and
// an annotation is dropped.
var edits = map[string][]struct{ pattern, replacement string }{
	"labrpc": {
		{`type ClientEnd struct \{`, `$0 Transport func(string, interface{}, interface{}) bool;`},
		{`func \((\w+) \*ClientEnd\) Call\((\w+) string, (\w+)[^,]*, (\w+)[^)]*\) \(?[\w ]*bool\)? \{`, `$0 return $1.Transport($2, $3, $4);`},
	},
	"tester1": {{`(?m)^func Annotate\w*\([^)]*\) \{`, `$0 return;`}},
}

const mainFile = `package main

import (
	persister %q
	raft %q
	"whitewater.lab/node"
	"whitewater.lab/solution"
)

func main() {
	node.Main(solution.Solution{Make: raft.Make, MakePersister: persister.MakePersister, IsConditional: %v, IsStrict: %v})
}
`

type copier struct {
	adapter, root, raft, target string
	// module is the solution's own module path, if it has a go.mod.
	module    string
	withTests bool
	copied    map[string]bool
	// persister is the import path of the package that has MakePersister.
	persister string
}

// copySolution makes target a module with the Raft package, the packages that it imports, and a main package.
func copySolution(adapter, root, raft, target string, withTests bool) {
	check(os.RemoveAll(target))
	c := copier{adapter: adapter, root: root, raft: raft, target: target, withTests: withTests, copied: map[string]bool{}}

	// The copy keeps the solution's dependencies, and its version of Go, which decides the scope of loop variables.
	module := read(root, "go.mod")
	if name := moduleLine.FindStringSubmatch(module); name != nil {
		c.module, module = name[1], strings.Replace(module, name[0], "module "+moduleName, 1)
	} else {
		module = defaultModule
	}
	module = relativePath.ReplaceAllStringFunc(module, func(replace string) string {
		return "=> " + strconv.Quote(filepath.Join(root, relativePath.FindStringSubmatch(replace)[1]))
	})
	write(filepath.Join(target, "go.mod"), fmt.Sprintf("%s\nrequire %s v0.0.0\nreplace %[2]s => %q\n", module, adapterName, adapter))
	write(filepath.Join(target, "go.sum"), read(root, "go.sum"))

	importPath := c.copyPackage(raft)
	if c.persister == "" {
		fail("no package of the solution has the function MakePersister: restore the course's persister.go")
	}

	// The tests of each year show what its services expect of applyCh.
	tests := read(raft, "config.go") + read(raft, "server.go")
	isConditional := regexp.MustCompile(`(?m)^[^/\n]*\.CondInstallSnapshot\(`).MatchString(tests)
	isStrict := strings.Contains(tests, "ingestSnap") || path.Base(c.persister) == "tester1"
	write(filepath.Join(target, mainPackage, "main.go"), fmt.Sprintf(mainFile, c.persister, importPath, isConditional, isStrict))
}

// copyPackage copies a package and those that it imports, and returns its new import path.
func (c *copier) copyPackage(directory string) string {
	name := filepath.Base(directory)
	place, err := filepath.Rel(c.root, directory)
	if err != nil || strings.HasPrefix(place, "..") || strings.HasPrefix(place, "vendor/") || place == "." {
		// Go forbids an import path with a directory `vendor`.
		place = filepath.Join("imported", strings.TrimLeft(strings.TrimPrefix(place, "vendor/"), "./"), name)
	}
	// A directory's name may have characters that an import path cannot.
	place = regexp.MustCompile(`[^\w/-]`).ReplaceAllString(place, "_")
	if c.copied[place] {
		return path.Join(moduleName, place)
	}
	c.copied[place] = true

	for _, file := range c.filesOf(directory) {
		source := c.withNewImports(file, name)
		for _, edit := range edits[name] {
			source = regexp.MustCompile(edit.pattern).ReplaceAllString(source, edit.replacement)
		}
		if strings.Contains(source, "\nfunc MakePersister(") {
			c.persister = path.Join(moduleName, place)
		}

		// The directive keeps the user's paths in compiler errors, stack traces and gdb.
		copyName := strings.Replace(filepath.Base(file), "_test.go", "_test_.go", 1)
		write(filepath.Join(c.target, place, copyName), "//line "+file+":1:1\n"+source)
	}
	return path.Join(moduleName, place)
}

func (c *copier) filesOf(directory string) (files []string) {
	if filepath.Base(directory) == "tester1" && !c.withTests {
		return []string{filepath.Join(directory, "persister.go"), filepath.Join(c.adapter, "standin/tester1/annotations.go")}
	}

	for _, name := range goFiles(directory) {
		source := read(directory, name)
		isTest := strings.HasSuffix(name, "_test.go") || directory == c.raft && testCode.MatchString(source) && !raftMethod.MatchString(source)
		isExternal := regexp.MustCompile(`(?m)^package \w+_test\b`).MatchString(source)
		if !isTest || c.withTests && directory == c.raft && !isExternal {
			files = append(files, filepath.Join(directory, name))
		}
	}
	return files
}

// withNewImports returns a file's text, with the import paths of the copy.
func (c *copier) withNewImports(file, packageName string) string {
	inputs = append(inputs, file)
	source, positions := strings.TrimPrefix(string(must(os.ReadFile(file))), "\ufeff"), token.NewFileSet()
	parsed := must(parser.ParseFile(positions, file, source, parser.ImportsOnly))
	imports := parsed.Imports

	for i := len(imports) - 1; i >= 0; i-- {
		old, literal := must(strconv.Unquote(imports[i].Path.Value)), imports[i].Path
		isDeadlock := strings.HasSuffix(old, "/go-deadlock")
		// The locks of the course's encoder and network guard nothing of Raft's.
		isHooked := packageName != "labgob" && packageName != "labrpc"

		replacement := strconv.Quote(adapterName + "/standin/sync")
		switch {
		case isDeadlock && imports[i].Name == nil:
			replacement = "deadlock " + replacement
		case isDeadlock, old == "sync" && isHooked:
		default:
			replacement = strconv.Quote(c.resolve(filepath.Dir(file), old))
		}
		source = source[:positions.Position(literal.Pos()).Offset] + replacement + source[positions.Position(literal.End()).Offset:]
	}

	clauseEnd := positions.Position(parsed.Name.End()).Offset
	return source[:clauseEnd] + `; import _ "` + adapterName + `/hooks"` + source[clauseEnd:]
}

// resolve copies an imported package if it belongs to the solution, and returns the path to import instead.
func (c *copier) resolve(importer, imported string) string {
	places := []string{filepath.Join(c.root, "vendor", imported)}
	switch {
	case strings.HasPrefix(imported, "."): // In 2020.
		places = []string{filepath.Join(importer, imported)}
	case c.module == "": // Until 2018, the root is that of GOPATH.
		places = append(places, filepath.Join(c.root, imported))
	case strings.HasPrefix(imported, c.module+"/"):
		places = []string{filepath.Join(c.root, imported[len(c.module):])}
	}

	// Some repositories leave out the course's packages, or the go.mod that gives them their prefix.
	if name := path.Base(imported); name == "labrpc" || name == "labgob" || name == "tester1" || name == "raftapi" {
		places = append(places, filepath.Join(filepath.Dir(c.raft), name), filepath.Join(c.adapter, "standin", name))
	}
	for _, directory := range places {
		if len(goFiles(directory)) > 0 {
			return c.copyPackage(directory)
		}
	}
	return imported
}

func goFiles(directory string) (names []string) {
	inputs = append(inputs, filepath.Join(directory, "*.go"))
	entries, _ := os.ReadDir(directory)
	for _, entry := range entries {
		// The go command ignores names that begin with these, such as the lock files of editors.
		if name := entry.Name(); strings.HasSuffix(name, ".go") && !strings.ContainsAny(name[:1], "._") && !entry.IsDir() {
			names = append(names, name)
		}
	}
	return names
}

// read returns "" for a missing file.
func read(directory, name string) string {
	inputs = append(inputs, filepath.Join(directory, name))
	text, err := os.ReadFile(filepath.Join(directory, name))
	if !os.IsNotExist(err) {
		check(err)
	}
	return strings.TrimPrefix(string(text), "\ufeff")
}
