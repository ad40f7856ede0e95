"""Small teaching protocols that each illustrate one idea. Campaigns name them as `package.module:Class`."""
