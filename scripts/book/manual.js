// Additions to mdBook's theme. The pages are readable without them.
'use strict';

// On a phone, manual.css shows a column's name before each of its cells.
for (const table of document.querySelectorAll('main table')) {
    const names = Array.from(table.tHead.rows[0].cells, cell => cell.textContent.trim());
    table.classList.toggle('index', names.length === 2 && names[1] === '');

    for (const cell of table.querySelectorAll('td:not(:first-child)')) {
        if (names[cell.cellIndex]) {
            cell.dataset.label = names[cell.cellIndex];
        }
    }
}

// Output in aligned columns scrolls, because wrapping would scramble it. Comments don't count.
for (const block of document.querySelectorAll('main pre')) {
    const isAligned = /\S {2,}[^\s#]/.test(block.textContent);
    const isYAML = block.querySelector('.language-yaml') !== null;
    block.classList.toggle('columns', isAligned || isYAML);
}

// A pasted error has words that no page has, such as a host's name. If no section has all of the
// words, list those with the best matches.
const searchStrictly = elasticlunr.Index.prototype.search;
elasticlunr.Index.prototype.search = function (query, options) {
    const results = searchStrictly.call(this, query, options);
    return results.length > 0 ? results : searchStrictly.call(this, query, { ...options, bool: 'OR' });
};

// A search result leads to a heading, but the match may be far down in a table. Show the row or
// paragraph of that section with the most of the words.
window.addEventListener('load', () => {
    const heading = document.getElementById(decodeURIComponent(location.hash.slice(1)));
    let best = null;
    let mostWords = 0;

    for (let e = heading?.nextElementSibling; e && !/^H[1-3]$/.test(e.tagName); e = e.nextElementSibling) {
        const rows = e.querySelectorAll('tr');
        for (const part of rows.length > 0 ? rows : [e]) {
            const words = new Set(Array.from(part.querySelectorAll('mark'), m => m.textContent.toLowerCase()));
            if (words.size > mostWords) {
                best = part;
                mostWords = words.size;
            }
        }
    }

    if (best && best.getBoundingClientRect().bottom > window.innerHeight) {
        best.scrollIntoView({ block: 'center' });
    }
});
