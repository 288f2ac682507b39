module example/shop

go 1.24

require insi.internal/insi v0.5.0

replace insi.internal/insi => ../../../clients/go
