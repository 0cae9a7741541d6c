/* The kernel maps 64 KiB around each page that is read, and most of a process's memory is those. So code that only some commands run
   lies apart. A pattern that matches nothing any more costs memory, and breaks nothing.

   The name of a section has the module of its function, and those of the types that it is made for. A crate at its very end only made
   the function first, which `?` leaves out. */
SECTIONS {
  /* Equal functions of these are merged under the name of any one type. And every command builds the whole command line. */
  .text.shared : { *(.text.*drop_in_place* .text.*7raw_vec* .text.*4Drop4drop* .text.*drop_slow* .text.*5btree4node* .text.*augment_*) }
  .text.kubernetes : { *(.text.*k8s_openapi?* .text.*kube_client?* .text.*kube_core?* .text.*kube_runtime?* .text.*kubernetes*) }
  .text.values : { *(.text.*serde_value?* .text.*hyper_timeout?*) }
  .text.rare : { *(.text.*schemars?* .text.*jsonpath_rust?* .text.*4pest?* .text.*annotate_snippets?* .text.*7quorate3api4crds*) }
  .text.panic : { *(.text.*5gimli?* .text.*addr2line?* .text.*rustc_demangle?* .text.*backtrace_rs* .text.*3fmt5Debug3fmt*) }
  .text.regex : { *(.text.*regex_automata?* .text.*regex_syntax?* .text.*aho_corasick?*) }
  .text.stores : { *(.text.*object_store?* .text.*quick_xml?* .text.*6chrono?* .text.*crc_fast?* .text.*4idna?* .text.*_3url?*) }
  .text.terminal : { *(.text.*clap_complete?* .text.*clap_mangen?* .text.*indicatif?* .text.*7console?*) }
  .text.manifest : { *(.text.*serde_ignored?* .text.*7quorate4yaml7Listing*) }
  .text.server : { *(.text.*4axum?* .text.*7quorate6member5guard*) }
  .text.backup : { *(.text.*7quorate6backup* .text.*7quorate3cli6backup*) }
  .text.admin : { *(.text.*7quorate5hosts5admin* .text.*7quorate4join*) }
  .text.cli : { *(.text.*7quorate3cli*) }
  .text.hosts : { *(.text.*7quorate5hosts* .text.*7quorate7process*) }
  .text.yaml : { *(.text.*serde_saphyr?* .text.*granit_parser?*) }
} INSERT AFTER .text;
