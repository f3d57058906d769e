// Refreshes the live parts of a page. Every page also works without this script.
"use strict";

// Browsers alter some characters in file names, so each file is preceded by a field with its exact name.
for (const form of document.forms) {
  form.addEventListener("formdata", ({ formData }) => {
    const files = formData.getAll("file");
    formData.delete("file");
    for (const file of files) {
      if (file instanceof File) formData.append("name", encodeURIComponent(file.name));
      formData.append("file", file);
    }
  });
}

(() => {
  const every = 5000;
  const parts = () => document.querySelectorAll("[data-live]");
  if (parts().length === 0) return;
  const note = document.getElementById("live");
  note.hidden = false;

  const refresh = async () => {
    if (document.hidden) return;
    try {
      const answer = await fetch(location.href, { credentials: "same-origin", redirect: "error" });
      if (!answer.ok) throw new Error(String(answer.status));
      const page = new DOMParser().parseFromString(await answer.text(), "text/html");
      for (const part of parts()) {
        const name = part.getAttribute("data-live");
        const next = page.querySelector(`[data-live="${name}"]`);
        // Replacing the part would clear the selection of a command that is being copied.
        const selection = getSelection();
        const isSelected = !selection.isCollapsed && part.contains(selection.anchorNode);
        const inUse = isSelected || part.contains(document.activeElement) || part.querySelector("details[open]");
        if (next && next.innerHTML !== part.innerHTML && !inUse) {
          part.replaceWith(document.adoptNode(next));
        }
      }
      note.textContent = "live";
      note.classList.remove("lost");
    } catch {
      note.textContent = "not updated";
      note.classList.add("lost");
    }
  };
  setInterval(refresh, every);
  document.addEventListener("visibilitychange", refresh);
})();
