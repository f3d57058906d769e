"""The features, of which each seed selects some. `registry` lists them."""
