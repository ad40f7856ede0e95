"""Small protocols that each show one point of the lectures. Campaigns name them as `package.module:Class`."""
