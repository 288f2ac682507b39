"""What every client library must do. ../README.md describes how the suite steers them."""
