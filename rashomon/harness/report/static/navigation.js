// Shows the link to the campaign's page only if the report is still in the campaign's directory.
for (const links of document.querySelectorAll("#way-back[data-path]")) {
  try {
    links.hidden = !decodeURIComponent(location.pathname).endsWith(links.dataset.path);
  } catch {
    // The path is not UTF-8, so the link stays hidden.
  }
}
