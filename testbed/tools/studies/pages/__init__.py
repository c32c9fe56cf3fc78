"""Generated Markdown pages: the atlas, the gallery and the claims page."""
